/** The parts of recovery kits that the command line needs. */
export { checkRecoveryKit, copyOperatorKeys } from './add-kit.ts'
export {
  describeKeyset,
  describeVersions,
  gapsOfKits,
  kitsBeside,
  kitsOf,
  lostVersions,
  type KitGap,
} from './coverage.ts'
