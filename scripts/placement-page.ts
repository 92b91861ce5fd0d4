/**
 * Writes docs/figures/placement.html, which shows for each choice of nodes how much moves and how even the load is:
 * `npm run placement-page`. The page is self-contained, and needs no script.
 */
import { writeFileSync } from 'node:fs'
import { groups, measure, members, type Measured } from './placement-page/measure.ts'
import { style } from './placement-page/style.ts'

export const pageFile = new URL('../docs/figures/placement.html', import.meta.url)
const sizes = [6, 12, 30, 100]
const shownFirst = 12

const percent = (share: number): string =>
  share < 0.095 ? `${(share * 100).toFixed(1)} %` : `${Math.round(share * 100)} %`

/** A column for each node, the fullest first, and a line at the average. */
function columns({ name, loads }: Measured): string {
  const sorted = loads.toSorted((a, b) => b - a)
  const most = Math.round((sorted[0]! - 1) * 100)
  const least = Math.round((1 - sorted.at(-1)!) * 100)
  const rects = sorted.map((load, i) => {
    const height = Math.min(load, 1.6) * 37.5
    return `<rect x="${i}" y="${(60 - height).toFixed(1)}" width=".8" height="${height.toFixed(1)}"/>`
  })
  return `<svg viewBox="0 0 ${sorted.length} 60" preserveAspectRatio="none" role="img" aria-label="${name}: members on each node">${rects.join('')}<line x2="${sorted.length}" y1="22.5" y2="22.5"/></svg>
<span>from −${least}\u00a0% to +${most}\u00a0%</span>`
}

/** A bar for the share that moves, with a mark at the necessary minimum. */
const bar = (share: number, least: number): string =>
  `<div class="bar${share > 2 * least ? ' much' : ''}"><i style="width:${(share * 100).toFixed(1)}%"></i><b style="left:${(least * 100).toFixed(1)}%"></b></div>
<span><strong>${percent(share)}</strong> moves</span>`

function table(count: number): string {
  const rows = measure(count).map(
    (one) => `<tr>
<th scope="row">${one.name}<small>${one.about}</small></th>
<td data-is="Groups on each node">${columns(one)}</td>
<td data-is="A node comes">${bar(one.comes, 1 / (count + 1))}</td>
<td data-is="The newest node goes">${bar(one.newestGoes, 1 / count)}</td>
<td data-is="Another node goes">${bar(one.otherGoes, 1 / count)}</td>
</tr>`,
  )
  return `<table id="with-${count}">
<caption>${count} nodes</caption>
<thead><tr><td></td><th scope="col">Groups on each node</th><th scope="col">A node comes</th><th scope="col">The newest node goes</th><th scope="col">Another node goes</th></tr></thead>
<tbody>
${rows.join('\n')}
</tbody>
</table>`
}

export function placementPage(): string {
  const radios = sizes.map(
    (count) =>
      `<label><input type="radio" name="nodes" value="${count}"${count === shownFirst ? ' checked' : ''}>${count}</label>`,
  )
  const shown = sizes.map((count) => `body:has([value="${count}"]:checked) #with-${count}`).join(',')
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Which nodes a group gets</title>
<style>
${style}${shown}{display:table}
</style>
</head>
<body>
<main>
<h1>Which nodes a group gets</h1>
<p>${groups.toLocaleString('en')} groups with ${members} members each, on nodes in 3 zones. A short bar is good: less is copied. The mark on a bar is the even share of one node.</p>
<fieldset><legend>Nodes</legend>${radios.join('')}</fieldset>
${sizes.map(table).join('\n')}
<p>Where nodes have few groups each, chance makes any hash uneven. The placement driver therefore looks at the load too.</p>
</main>
</body>
</html>
`
}

if (import.meta.main) writeFileSync(pageFile, placementPage())
