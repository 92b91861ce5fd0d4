/** Replays scenarios written for etcd's raft on this project's core. */
export { replayScenario } from './replay.ts'
