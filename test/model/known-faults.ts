/** Scenarios that the model test has found and shrunk, by what went wrong in each. */
import { type Scenario } from './scenario.ts'

export const knownFaults: Readonly<Record<string, Scenario>> = {}
