/**
 * The room on the disk of a node's data, as Prometheus series. The trail grows for ever, and a full disk stops the node.
 */
import { statfs } from 'node:fs/promises'
import { Gauge, type Registry } from 'prom-client'

export interface DiskSpace {
  readonly sizeBytes: number
  /** What this node can still use. */
  readonly freeBytes: number
}

/** @throws NodeJS.ErrnoException */
export async function spaceOfDisk(path: string): Promise<DiskSpace> {
  const { bsize, blocks, bavail } = await statfs(path)
  return { sizeBytes: bsize * blocks, freeBytes: bsize * bavail }
}

/** The disk is asked whenever the series are read. */
export function observeDiskSpace(registry: Registry, dataDirectory: string): void {
  const gauge = (name: string, help: string, part: keyof DiskSpace) =>
    new Gauge({
      name,
      help,
      registers: [registry],
      async collect() {
        // A disk that is gone must not take the other series with it.
        const space = await spaceOfDisk(dataDirectory).catch(() => undefined)
        this.set(space?.[part] ?? NaN)
      },
    })
  gauge('cipherlog_disk_size_bytes', 'Size of the file system that holds the data.', 'sizeBytes')
  gauge('cipherlog_disk_free_bytes', 'Bytes of it that this node can still use.', 'freeBytes')
}
