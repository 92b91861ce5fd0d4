/**
 * Predicts what a restore loses: exactly the values that none of its sources has. Like the model, this file imports nothing of the
 * product, and it reads no output of a command.
 */
import { isSameName, type Backup, type Command, type Model } from '../model.ts'

/** A backup, or the stopped nodes. */
export interface Source {
  /** The model at the end of the source. */
  readonly state: Backup
  /** The positions of the values that damage has taken from the source. */
  readonly lacks: ReadonlySet<string>
  /** Replicas choose when they drop a value whose retention has passed, so only the files can say whether it is still there. */
  readonly stillHas: (position: string) => boolean
}

export interface Prediction {
  /** The positions of the values that a reader is owed, and that no source has. The restore must demand `--force` for them. */
  readonly lost: readonly string[]
  /** The restore may also demand `--force` for a damaged value that has since been erased, or whose retention has passed. */
  readonly mayNeedForce: boolean
}

type Holding = 'intact' | 'damaged' | 'dropped' | 'erased' | 'absent'

export function holdingOf({ state, lacks, stillHas }: Source, position: string): Holding {
  const command = state.stored.commands.find((each) => each.position === position)
  if (command === undefined) return 'absent'
  if (command.isErased) return 'erased'
  if (lacks.has(position)) return 'damaged'
  return !command.mayBeDropped || stillHas(position) ? 'intact' : 'dropped'
}

/**
 * Takes the values that no source has out of a model that has just been restored.
 * @param restored - the commands that come from the sources. Default: all commands.
 */
export function loseMissing(
  model: Model,
  sources: readonly Source[],
  restored: readonly Command[] = model.stored.commands,
): Prediction {
  const lost: string[] = []
  const lastValues: Command[] = []
  let mayNeedForce = false
  for (const command of restored.filter(({ op }) => op !== 'delete')) {
    const holdings = sources.map((source) => holdingOf(source, command.position))
    command.isLost = false
    if (holdings.includes('intact')) continue
    if (!holdings.includes('damaged') && (!holdings.includes('dropped') || command.mayBeDropped)) continue
    command.isLost = true
    mayNeedForce = true
    if (!command.isErased && !command.mayBeDropped) lost.push(command.position)
    if (command.op === 'put' && model.versions(command).at(-1) === command) lastValues.push(command)
  }
  // The manual says that a missing live value costs its name, with all versions. Any other missing value costs only itself.
  for (const last of lastValues) {
    const cost = last.isErased ? 'mayBeDropped' : 'isErased'
    for (const version of restored.filter((each) => isSameName(each, last))) version[cost] = true
  }
  return { lost, mayNeedForce }
}
