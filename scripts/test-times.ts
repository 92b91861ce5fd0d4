/**
 * A reporter for the test runner. It ends a run with the time of each project, and with the files that take more processor
 * time than their tier allows. Hooks, loading and child processes count. No time makes a run fail.
 */
import { relative } from 'node:path'
import type { Reporter, TestModule } from 'vitest/node'

/** The processor time that one file should take at most. The nightly projects have no budget. */
function budgetMsOf(project: string): number {
  if (project === 'unit') return 2000
  return /^(?:integration|check|promises)/.test(project) ? 30_000 : Infinity
}

export interface FileTime {
  readonly project: string
  readonly file: string
  readonly startMs: number
  readonly endMs: number
  readonly cpuMs: number
}

export default class TestTimes implements Reporter {
  readonly #started = new Map<string, number>()
  readonly #times: FileTime[] = []

  onTestModuleQueued({ id }: TestModule): void {
    this.#started.set(id, performance.now())
  }

  onTestModuleEnd(module: TestModule): void {
    const endMs = performance.now()
    const file = relative(process.cwd(), module.moduleId)
    const { cpuMs = 0 } = module.meta() as { cpuMs?: number }
    const time = { project: module.project.name, file, startMs: this.#started.get(module.id) ?? endMs, endMs, cpuMs }
    this.#times.push(time)
  }

  onTestRunEnd(): void {
    console.log(describeTimes(this.#times).join('\n'))
  }
}

export function describeTimes(times: readonly FileTime[]): string[] {
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(1).padStart(8)} s`
  const line = (files: readonly FileTime[], name: string): string => {
    const spanMs = Math.max(...files.map(({ endMs }) => endMs)) - Math.min(...files.map(({ startMs }) => startMs))
    return `${seconds(files.reduce((sum, { cpuMs }) => sum + cpuMs, 0))}${seconds(spanMs)}  ${name}`
  }
  const costly = times.filter(({ project, cpuMs }) => cpuMs > budgetMsOf(project)).sort((a, b) => b.cpuMs - a.cpuMs)
  return [
    'Processor time and elapsed time of each project:',
    ...[...Map.groupBy(times, ({ project }) => project)].map(([name, files]) =>
      line(files, `${name}, ${files.length} files`),
    ),
    `Files above their budget (docs/internals/testing.md "Budgets"): ${costly.length}`,
    ...costly.map((time) => line([time], time.file)),
  ]
}
