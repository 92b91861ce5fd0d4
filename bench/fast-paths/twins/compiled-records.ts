/** Every record keeps the general codec. */
import type * as fast from '../../../packages/core/src/compiled-record.ts'

export const compiledWhenHot: typeof fast.compiledWhenHot = (_fields, general) => general
