/** The headline figures of a cluster. */
import { html, nothing, svg, type TemplateResult } from 'lit-html'
import { countOfText, countText, durationText, rateText, spanText } from '../shell/text.ts'
import type { ClusterWatch } from '../watch/cluster-watch.ts'
import type { Rate } from '../watch/load.ts'

/** The current rate is the mean of this many samples. */
const recentSamples = 5

export function figuresView(watch: ClusterWatch, now: number): TemplateResult | typeof nothing {
  const proven = watch.proof?.proven
  if (proven === undefined) return nothing
  const { size, cosignatures, cosignedAtSeconds } = proven.checkpoint
  const { timesSeconds } = cosignatures.at(-1)!
  const members = proven.policy.setsFor(size).at(-1)!.members.length
  const rates = watch.load.rates(watch.replicas)
  const applied = watch.load.stageTimes().stages.get('applied')
  return html`<dl class="figures">
    <div>
      <dt>Records</dt>
      <dd>${countText(watch.recordCount)}</dd>
      <dd class="about">verified in this browser</dd>
    </div>
    <div>
      <dt>Commands</dt>
      <dd>${recentRateText(rates)}</dd>
      <dd class="about">${curve(rates)}</dd>
    </div>
    <div>
      <dt>Median latency</dt>
      <dd>${applied === undefined ? '–' : durationText(applied.typical)}</dd>
      <dd class="about">
        <a href="#commands">by stage</a>
      </dd>
    </div>
    <div>
      <dt>Last checkpoint</dt>
      <dd>${agoText(now - cosignedAtSeconds * 1000)}</dd>
      <dd class="about">signed by ${timesSeconds.length} of ${countOfText(members, 'node')}</dd>
    </div>
  </dl>`
}

const agoText = (ms: number): string => (ms < 3_000 ? 'now' : `${spanText(ms)} ago`)

function recentRateText(rates: readonly Rate[]): string {
  if (rates.length === 0) return '–'
  const recent = rates.slice(-recentSamples)
  const mean = recent.reduce((sum, { perSecond }) => sum + perSecond, 0) / recent.length
  return rateText(mean)
}

/** A sparkline of the last minutes. Screen readers skip it, because the figure beside it gives the rate. */
function curve(rates: readonly Rate[]): TemplateResult | string {
  if (rates.length < 2) return 'collecting samples'
  const [first, last] = [rates[0]!.at, rates.at(-1)!.at]
  const highest = Math.max(1, ...rates.map(({ perSecond }) => perSecond))
  const points = rates.map(({ at, perSecond }) => {
    const [x, y] = [((at - first) / (last - first)) * 140, 26 - (perSecond / highest) * 24]
    return `${x.toFixed(1)} ${y.toFixed(1)}`
  })
  return html`<svg class="curve" viewBox="0 0 140 28" preserveAspectRatio="none" aria-hidden="true">
    ${svg`<path d="M${points.join('L')}" />`}
  </svg>`
}
