/** `freePorts` draws at random, and so could take the port of a node that this process or a parallel one has stopped for a while. */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'

/** The range from which `freePorts` draws. */
const [lowest, end] = [10_240, 32_768]

/** Makes it count through one of several equal parts of its range instead. */
export function useOwnPorts(lane: number, lanes: number): void {
  const { randomInt } = crypto
  const width = Math.floor((end - lowest) / lanes)
  let drawn = randomInt(width)
  const draw = (...args: [number, number]): number =>
    args[0] === lowest && args[1] === end ? lowest + lane * width + (drawn++ % width) : randomInt(...args)
  Object.assign(crypto, { randomInt: draw })
  syncBuiltinESMExports()
}
