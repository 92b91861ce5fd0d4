/** The format of the lists of erasures, with a limit that a run can lower. A few erasures then overflow a list, instead of 10,000. */
import { listedErasuresBytesMax as realBytesMax } from '../../../packages/format/src/listed-erasures.ts'

export * from '../../../packages/format/src/listed-erasures.ts'

export let listedErasuresBytesMax: number = realBytesMax

export const areListsSmall = (): boolean => listedErasuresBytesMax < realBytesMax

/** A small list has room for three names, or for four under older rules. */
export function useSmallLists(wanted: boolean): void {
  listedErasuresBytesMax = wanted ? 208 : realBytesMax
}
