/**
 * Tells systemd when the node serves, and when it stops: sd_notify(3), for units of `Type=notify`. Node has no datagram
 * sockets in the file system, so systemd's own program sends the message.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import type { NodeLogger } from './telemetry/logging.ts'

/** States of sd_notify(3). */
export type ServiceState = 'READY=1' | 'STOPPING=1'

/** Does nothing if no service manager asked for it. A message that cannot be sent is logged: the node works without. */
export async function tellServiceManager(state: ServiceState, logger: NodeLogger): Promise<void> {
  if (process.env['NOTIFY_SOCKET'] === undefined) return
  try {
    await promisify(execFile)('systemd-notify', [state])
  } catch (error) {
    logger.error(
      { err: error, state },
      'systemd was not told the state of this node: it needs its program systemd-notify',
    )
  }
}
