/** `cipherlog agent` in a process of its own, and requests to it. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { Agent, request, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'

export interface AgentProcess {
  readonly pid: number
  /** @returns the body of the answer. @throws unless its status is 200. */
  readonly call: (method: string, path: string, type?: string, body?: Uint8Array | string) => Promise<Buffer>
}

/** @param command - the script of the command `cipherlog`. */
export async function startAgent(
  command: string,
  { directory, passphrase }: { readonly directory: string; readonly passphrase: string },
  scope: AsyncDisposableStack,
): Promise<AgentProcess> {
  const socketPath = join(directory, 'agent.sock')
  const env = { ...process.env, CIPHERLOG_DIR: directory, CIPHERLOG_PASSPHRASE: passphrase }
  const words = [command, 'agent', '--socket', socketPath]
  const child = spawn(process.execPath, words, { env, stdio: ['ignore', 'pipe', 'inherit'] })
  const exited = once(child, 'exit')
  scope.defer(async () => void (await (child.kill() && exited)))
  await Promise.race([once(child.stdout, 'data'), exited])
  const agent = new Agent({ keepAlive: true })
  return {
    pid: child.pid!,
    async call(method, path, type = 'application/json', body) {
      const sending = request({ socketPath, agent, method, path, headers: { 'content-type': type } })
      const [response] = (await once(sending.end(body), 'response')) as [IncomingMessage]
      const answer = await buffer(response)
      if (response.statusCode !== 200) throw new Error(`The agent has answered: ${answer.toString()}`)
      return answer
    },
  }
}
