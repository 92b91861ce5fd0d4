/** Processes that run together choose their ports from separate ranges, so that none takes the port of a stopped node. */

/** The range of `freePorts`, or the part of it that the parent process was given. */
const [lowest, highest] = (process.env['CIPHERLOG_PORT_RANGE'] || '10240-32767').split('-').map(Number) as [
  number,
  number,
]

/** Gives this process and its children one of `lanes` equal parts of the range. `lane` counts from 0. */
export function useOwnPorts(lane: number, lanes: number): void {
  const width = Math.floor((highest - lowest + 1) / lanes)
  const first = lowest + (lane % lanes) * width
  process.env['CIPHERLOG_PORT_RANGE'] = `${first}-${first + width - 1}`
}
