/** Settings of a node for outside witnesses: which ones it asks, and how many of them must sign a checkpoint. */
import { CipherlogError, majorityOf } from '@cipherlog/core'
import { cosignatureKeyType, parseVkey } from '@cipherlog/merkle/verify'
import { z } from 'zod'
import type { NodeConfig } from './config.ts'
import type { WitnessSettings } from '../../pipeline/publish/witness-client.ts'

/** A signed note can hold this many signatures in addition to those of the replicas. */
const witnessesMax = 4

const vkey = z.string().superRefine((text, context) => {
  try {
    if (parseVkey(text).type !== cosignatureKeyType) {
      context.addIssue({ code: 'custom', message: 'is the key of a log; a witness has another one (type 04)' })
    }
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    context.addIssue({ code: 'custom', message: error.message })
  }
})

/** `[[witnesses]]` */
export const witnessList = z
  .array(
    z
      .strictObject({
        vkey,
        url: z.string().regex(/^https?:\/\/[^\s?#]+$/, 'the URL of a witness looks like https://witness.example'),
      })
      .readonly(),
  )
  .max(witnessesMax)
  .refine((list) => areDistinct(list.map((each) => nameOf(each.vkey))), 'two witnesses have the same name')
  .refine((list) => areDistinct(list.map((each) => keyOf(each.vkey))), 'a key is listed twice, and would count twice')
  .optional()

const nameOf = (text: string): string => text.slice(0, text.indexOf('+'))
/** Base64 may contain a plus. */
const keyOf = (text: string): string => text.slice(text.indexOf('+', text.indexOf('+') + 1))
const areDistinct = (texts: readonly string[]): boolean => new Set(texts).size === texts.length

interface WitnessNumbers {
  readonly witnesses?: readonly unknown[] | undefined
  readonly witnesses_required?: number | undefined
}

/** Arguments of `refine` for the whole configuration. */
export const enoughWitnesses: [(data: WitnessNumbers) => boolean, { path: string[]; message: string }] = [
  ({ witnesses = [], witnesses_required: required = 0 }) => required <= witnesses.length,
  { path: ['witnesses_required'], message: 'must not be above the number of witnesses' },
]

export function witnessSettings({ witnesses = [], witnessesRequired }: NodeConfig): WitnessSettings {
  return {
    witnesses: witnesses.map((each) => ({ key: parseVkey(each.vkey), url: each.url })),
    // Two majorities have a witness in common, so no two histories can both have enough signatures.
    required: witnessesRequired ?? majorityOf(witnesses.length),
  }
}
