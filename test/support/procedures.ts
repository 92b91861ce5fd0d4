/** Reads the numbered procedures of the manual, whose steps have their commands after a colon. */
import { sectionOf } from './manual.ts'

/** The commands of one procedure in docs/operating/disasters.md, in their order. */
export async function disasterSteps(heading: string): Promise<string[]> {
  const commands = (await sectionOf('docs/operating/disasters.md', heading)).match(/(?<=: `)cipherlog [^`]+/g)
  if (!commands) throw new Error(`The procedure "${heading}" has no commands`)
  return commands
}
