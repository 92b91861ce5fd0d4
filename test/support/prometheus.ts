/**
 * A real Prometheus (Debian's) with the alert rules of deploy/, which asks a cluster every second. Its rules wait for seconds
 * where those in deploy/ wait for minutes; nothing else differs.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '@cipherlog/server'
import { eventually } from '@cipherlog/testkit/eventually'
import { expect } from 'vitest'

export const deploy = join(import.meta.dirname, '../../deploy')
export const hasPrometheus = spawnSync('prometheus', ['--version']).status === 0

export interface FiringAlert {
  readonly labels: Readonly<Record<string, string>>
  readonly annotations: Readonly<Record<string, string>>
}

export interface Prometheus {
  /** Alerts that fire now, by name. */
  firing(): Promise<ReadonlyMap<string, FiringAlert>>
  /** Waits for an alert. */
  fires(name: string, waitMs?: number): Promise<FiringAlert>
  /** The answer to a query at this moment. @throws if Prometheus does not understand it. */
  query(expression: string): Promise<readonly { readonly metric: object; readonly value: readonly [number, string] }[]>
  close(): Promise<void>
}

/** @param endpoints - base URLs of nodes. */
export async function startPrometheus(endpoints: readonly string[]): Promise<Prometheus> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-prometheus-'))
  const rules = await readFile(join(deploy, 'prometheus-alerts.yaml'), 'utf8')
  const quick = rules.replaceAll(/\bfor: \d+[smh]$/gm, 'for: 2s').replaceAll('offset 1m', 'offset 15s')
  const config = {
    global: { scrape_interval: '1s', evaluation_interval: '1s' },
    rule_files: ['rules.yaml'],
    scrape_configs: [
      {
        job_name: 'cipherlog',
        scheme: 'https',
        tls_config: { insecure_skip_verify: true },
        static_configs: [{ targets: endpoints.map((endpoint) => new URL(endpoint).host) }],
      },
    ],
  }
  await writeFile(join(folder, 'rules.yaml'), quick)
  // JSON is YAML.
  await writeFile(join(folder, 'prometheus.yaml'), JSON.stringify(config))
  const [port] = await freePorts(1)
  const files = [`--config.file=${folder}/prometheus.yaml`, `--storage.tsdb.path=${folder}/data`]
  const server = spawn('prometheus', [...files, `--web.listen-address=127.0.0.1:${port}`, '--log.level=warn'], {
    stdio: ['ignore', 'inherit', 'inherit'],
  })
  const ended = once(server, 'exit')
  const ask = async (path: string): Promise<{ status: string; error?: string; data: unknown }> => {
    const answer = await fetch(`http://127.0.0.1:${port}/api/v1/${path}`)
    return (await answer.json()) as { status: string; data: unknown }
  }
  const firing = async (): Promise<Map<string, FiringAlert>> => {
    const { alerts } = (await ask('alerts')).data as { alerts: (FiringAlert & { readonly state: string })[] }
    return new Map(alerts.filter(({ state }) => state === 'firing').map((alert) => [alert.labels['alertname']!, alert]))
  }
  const close = async (): Promise<void> => {
    server.kill()
    await ended
    await rm(folder, { recursive: true, force: true })
  }
  try {
    await eventually(() => ask('status/buildinfo'), { intervalMs: 100 })
  } catch (error) {
    await close()
    throw error
  }
  return {
    firing,
    async fires(name, waitMs = 60_000) {
      await expect.poll(async () => [...(await firing()).keys()], { timeout: waitMs, interval: 500 }).toContain(name)
      return (await firing()).get(name)!
    },
    async query(expression) {
      const { status, error, data } = await ask(`query?query=${encodeURIComponent(expression)}`)
      if (status !== 'success') throw new Error(`${expression}: ${error}`)
      return (data as { result: never }).result
    },
    close,
  }
}
