/** A reporter for the test runner. It ends a run with the time of each project and the slowest files, hooks and loading included. */
import { relative } from 'node:path'
import type { Reporter, TestModule } from 'vitest/node'

const slowestCount = 20

export interface FileTime {
  readonly project: string
  readonly file: string
  readonly startMs: number
  readonly endMs: number
}

export default class TestTimes implements Reporter {
  readonly #started = new Map<string, number>()
  readonly #times: FileTime[] = []

  onTestModuleQueued({ id }: TestModule): void {
    this.#started.set(id, performance.now())
  }

  onTestModuleEnd({ id, project, moduleId }: TestModule): void {
    const endMs = performance.now()
    const file = relative(process.cwd(), moduleId)
    this.#times.push({ project: project.name, file, startMs: this.#started.get(id) ?? endMs, endMs })
  }

  onTestRunEnd(): void {
    console.log(describeTimes(this.#times).join('\n'))
  }
}

export function describeTimes(times: readonly FileTime[]): string[] {
  const line = (ms: number, name: string): string => `${String(Math.round(ms / 1000)).padStart(6)} s  ${name}`
  const msOf = ({ startMs, endMs }: FileTime): number => endMs - startMs
  const projects = [...Map.groupBy(times, ({ project }) => project)].map(([project, files]) => {
    const spanMs = Math.max(...files.map(({ endMs }) => endMs)) - Math.min(...files.map(({ startMs }) => startMs))
    return line(spanMs, `${project}, ${files.length} files`)
  })
  const slowest = times.toSorted((a, b) => msOf(b) - msOf(a)).slice(0, slowestCount)
  return [
    'Projects, from the start of the first file to the end of the last:',
    ...projects,
    'The slowest files, of which several run at a time:',
    ...slowest.map((time) => line(msOf(time), time.file)),
  ]
}
