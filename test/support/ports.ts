/** Processes that run together choose their ports from separate ranges, so that none takes the port of a stopped node. */

/** The range of `freePorts`, or the part of it that the parent process was given. */
const inherited = process.env['CIPHERLOG_PORT_RANGE'] || '10240-32767'

/** Gives this process and its children one of `lanes` equal parts of the range. `lane` counts from 0. */
export function useOwnPorts(lane: number, lanes: number): void {
  process.env['CIPHERLOG_PORT_RANGE'] = dividePorts(lane, lanes, inherited)
}

/** One of `lanes` equal parts of a range, by default of the range that this process has now. */
export function dividePorts(
  lane: number,
  lanes: number,
  range = process.env['CIPHERLOG_PORT_RANGE'] || inherited,
): string {
  const [lowest, highest] = range.split('-').map(Number) as [number, number]
  const width = Math.floor((highest - lowest + 1) / lanes)
  const first = lowest + (lane % lanes) * width
  return `${first}-${first + width - 1}`
}
