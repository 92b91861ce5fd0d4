/** The parts of recovery kits that the command line needs. */
export { checkRecoveryKit, copyOperatorKeys } from './add-kit.ts'
export {
  describeKeyset,
  describeVersions,
  gapsOfKits,
  kitsOf,
  lostVersions,
  namespacesOf,
  type KitGap,
} from './coverage.ts'
export { canReplace } from '../key-life.ts'
export { nextOpeners, scheduleWarnings } from './only-copies.ts'
