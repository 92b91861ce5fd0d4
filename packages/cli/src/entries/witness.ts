/** `@cipherlog/cli/witness`, which early releases have offered. New code imports `@cipherlog/services/witness`. */
export {
  runWitness,
  type RunningWitness,
  type WitnessHost,
  createWitness,
  vkeyOf,
  type WitnessKey,
  Witness,
  type Reply,
  type WitnessOptions,
  type WitnessStore,
} from '@cipherlog/services/witness'
