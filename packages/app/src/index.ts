/** Declares the namespaces and clients of an application, and opens them with one call, in development and in production. */
export { defineSchema } from './schema/define-schema.ts'
export { open, type AppOptions } from './open.ts'
export type { App } from './handle.ts'
export type { ClientSchema, NamespaceSchema, Schema, StandardSchema } from './schema/types.ts'
export { InvalidValueError } from './schema/check-record.ts'
export { planSchema, type PlanOptions } from './plan/plan.ts'
export { applySchema, type AppliedSchema, type ApplyOptions } from './plan/apply.ts'
export type { Plan, Step } from './plan/step.ts'
