/** The fields of a {@link NodeConfig}, so that a program cannot start or reload a node with a misspelt setting. */
import type { OptionsOf } from '@cipherlog/core'
import type { NodeConfig } from './config.ts'

const address = { host: true, port: true } as const

export const configFields: OptionsOf<NodeConfig> = {
  dataDir: true,
  keysFile: true,
  token: true,
  genesisFile: true,
  machinesDir: true,
  join: true,
  listen: { api: address, peers: address } satisfies OptionsOf<NodeConfig['listen']>,
  advertise: { api: true, peers: address } satisfies OptionsOf<NodeConfig['advertise']>,
  tls: { certFile: true, keyFile: true } satisfies OptionsOf<NodeConfig['tls']>,
  allowedOrigins: true,
  peers: { id: true, address, api: true, tlsKey: true } satisfies OptionsOf<NodeConfig['peers'][number]>,
  witnesses: { vkey: true, url: true },
  witnessesRequired: true,
  storage: {
    onDamage: true,
    logEntriesMax: true,
    logBytesMax: true,
    snapshotBytesPerSecond: true,
    scrubBytesPerSecond: true,
    seed: true,
    pauseRetention: true,
  } satisfies OptionsOf<NodeConfig['storage']>,
  archive: { place: true, keepLeaves: true } satisfies OptionsOf<NodeConfig['archive']>,
  mirror: { location: true, intervalMs: true } satisfies OptionsOf<NodeConfig['mirror']>,
  placement: { choice: true } satisfies OptionsOf<NodeConfig['placement']>,
  log: { level: true, pretty: true, file: true, fileBytesMax: true } satisfies OptionsOf<NodeConfig['log']>,
  tuning: {
    tickMs: true,
    heartbeatTicks: true,
    electionTicks: true,
    priority: true,
    leaseMs: true,
    quiesceTicks: true,
    idleMarkMs: true,
    proofThreads: true,
    unappliedCostMsMax: true,
    signatureTableBytesMax: true,
    memoryBudgetBytes: true,
  } satisfies OptionsOf<NodeConfig['tuning']>,
}
