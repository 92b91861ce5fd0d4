/** Fields of definitions, for `checkOptions`. A misspelt one would be left out of the event, and its default would hold. */
import type { NamespaceDefinition } from '@cipherlog/format'
import type { SetKeyRules } from '@cipherlog/format/key-rules'
import type { OptionKinds } from '../arguments.ts'

export const namespaceFields: OptionKinds<NamespaceDefinition & { readonly event: unknown }> = {
  name: ['string'],
  machine: ['string'],
  suite: ['number'],
  keyset: ['Uint8Array'],
  readPolicy: ['number'],
  circuit: ['string'],
  vector: ['object'],
  application: ['object'],
  ordered: ['boolean'],
  retention: ['object'],
  // Ignored, so that the result of `createKeyset` can be spread into a definition.
  event: ['object'],
}

export const keyRulesFields: OptionKinds<SetKeyRules> = {
  keyset: ['Uint8Array'],
  rotateAfterMs: ['number'],
  endAfterMs: ['number'],
  rotateAfterEntries: ['number'],
  endAfterEntries: ['number'],
  rotateAfterBytes: ['number'],
  endAfterBytes: ['number'],
}
