/** The simulator of the whole system. */
export { runSimulation, type SimulationOptions, type SimulationResult } from './simulation.ts'
export { runLargeCluster } from './large/large-cluster.ts'
