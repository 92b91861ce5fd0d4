/** The sample of a declaration of statistics: the worked example of its page. */
import { statisticsDeclaration } from '@cipherlog/format/statistics'
import { sample, type Sample } from './sample.ts'

export const statisticsSamples: readonly Sample[] = [
  sample(statisticsDeclaration, {
    version: 1,
    measures: [{ name: 'delay', unit: 'min', decimals: 0, bounds: ['-10', '0', '100'] }],
    groupings: [{ name: 'origin', categories: ['*', 'LAX'] }],
    related: [],
  }),
]
