/** The answer to the theft of an operator's own keyring, for the code that keeps it in a cluster directory. */
export { describeKeyset, operatorKeysOf } from '../kit/coverage.ts'
export { describeAddition } from './additions.ts'
export {
  isFromKit,
  replaceOwnKeyring,
  requireOperator,
  type OwnReplacementOptions,
  type ReplacedKeyring,
  type Theft,
} from './own-keyring.ts'
export { Replacement } from './replacement.ts'
