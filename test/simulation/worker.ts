/**
 * Runs the seeds that its parent sends, one after the other, so that the parent can run several simulations at a time.
 */
import { runSimulation, type SimulationOptions } from '@cipherlog/testkit/simulation'

process.on('message', ({ seed, options }: { seed: number; options: SimulationOptions }) => {
  void runSimulation(seed, options).then((result) => process.send!(result))
})
process.on('disconnect', () => process.exit())
