/** The parts that create a node's files. An application loads them at its first `open`, also in runtimes that cannot run a node. */
export { cosignerMemberOf, generateNodeKeys, readNodeKeys, writeNodeKeys } from './host/config/keys.ts'
export { freePorts, portProblem } from './host/net/listen.ts'
