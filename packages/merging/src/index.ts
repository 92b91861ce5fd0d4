/** Types whose copies are changed offline and merged later: see `createCopy`. */
export { createCopy, type Copy } from './copy.ts'
export { balance, tally, type Balance, type BalanceType, type Tally, type TallyType } from './counters.ts'
export { mapOf, type MapType, type MergingMap, type Versions } from './map.ts'
export type { Mergeable } from './mergeable.ts'
export { register, type Register, type RegisterType } from './register.ts'
export { set, type MergingSet, type SetType } from './set.ts'
export { sync } from './sync.ts'
export { compareClocks, type Order, type VectorClock } from './vector-clock.ts'
