import { Histogram, Registry } from 'prom-client'
import { expect, it } from 'vitest'
import { BufferedHistogram } from './buffered-histogram.ts'

it('a buffered histogram is scraped like a plain one, whenever it is read', async () => {
  const [buffered, plain] = [new Registry(), new Registry()]
  const settings = { name: 'seconds', help: 'Time.', labelNames: ['stage'], buckets: [1, 10, 100] }
  const fast = new BufferedHistogram({ ...settings, registers: [buffered] })
  const twin = new Histogram({ ...settings, registers: [plain] })
  for (const count of [0, 1, 511, 512, 1500, 0]) {
    for (const stage of ['a', 'b']) {
      for (let i = 0; i < count; i++) {
        fast.recorder({ stage })(i % 200)
        twin.observe({ stage }, i % 200)
      }
    }
    expect(await buffered.metrics()).toBe(await plain.metrics())
  }
})
