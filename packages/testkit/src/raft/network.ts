/**
 * A Raft cluster in one process on virtual time. Network, disks and clocks fail by seed, and checker.ts checks the
 * cluster from outside. The same options and calls give the same run.
 *
 * Time passes in rounds. In each round every running node receives the messages that are due, finishes the writes that
 * are due, and may tick. A crash can tear a disk write, and a write may be acknowledged late or more than once. A node
 * is a host on which a replica runs. If its disk is wiped, another peer of the next incarnation runs there.
 */
import { invariant } from '@cipherlog/core'
import {
  type ConfChange,
  type ConfState,
  confStateOf,
  type Effect,
  type Input,
  type Message,
  type PeerId,
  Raft,
  type RaftConfig,
  type RaftDump,
  type SnapshotMeta,
} from '@cipherlog/raft'
import { Prng } from '../prng.ts'
import { RaftChecker } from './checker.ts'
import {
  applyTo,
  compactDisk,
  digestOf,
  emptyDisk,
  lastIndexOf,
  partsOf,
  type RaftDisk,
  type RaftWrite,
  refAt,
  stateIn,
  writePart,
  type WritePart,
} from './disk.ts'
import { noCounts, noRaftFaults, strike, type RaftFaults, type RaftNetworkCounts } from './faults.ts'
import { converge } from './convergence.ts'
import { Links } from './links.ts'
import { type Node, peerId, positionOf, show } from './node.ts'
import { ClientRequests } from './requests.ts'
import { raftNetworkConfig, type RaftNetworkOptions, roundMs, skewMsMax, startMs } from './options.ts'

export class RaftNetwork {
  readonly counts: RaftNetworkCounts = noCounts()
  /** Changes a message on its way, or drops it (undefined), for scenarios that stop in the middle. */
  intercept: (message: Message) => Message | undefined = (message) => message
  readonly prng: Prng
  readonly nodes: readonly Node[]
  readonly links = new Links()
  readonly checker: RaftChecker
  readonly #options: RaftNetworkOptions
  readonly #config: Omit<RaftConfig, 'id' | 'random'>
  readonly #initial: ConfState
  readonly #requests: ClientRequests
  /** Last state of the disks of peers that are permanently gone. */
  readonly #wiped = new Map<PeerId, RaftDisk>()
  #faults: RaftFaults
  #round = 0
  #messages: { readonly due: number; readonly message: Message }[] = []

  constructor(options: RaftNetworkOptions) {
    this.prng = new Prng(options.seed)
    this.#options = options
    this.#faults = { ...noRaftFaults, ...options.faults }
    this.#config = { ...raftNetworkConfig, ...options.config }
    const positions = Array.from({ length: options.nodes }, (_, at) => at)
    this.#initial = confStateOf(positions.slice(0, options.voters ?? options.nodes).map((at) => peerId(at, 0)))
    this.nodes = positions.map((at) => ({
      at,
      incarnation: 0,
      id: peerId(at, 0),
      disk: { ...emptyDisk(this.#initial, startMs), ...options.disks?.[at] },
      raft: undefined,
      writes: [],
      fetch: undefined,
      diskHangs: false,
      downUntil: 0,
      dismissed: false,
      pausedUntil: 0,
      skewMs: this.prng.between(-skewMsMax, skewMsMax),
      checkedCommit: 0,
      applied: 0,
      state: 0,
      confs: [],
      lastIoId: 0,
      ticks: 0,
      term: 0,
    }))
    const { preVote } = this.#config
    this.checker = new RaftChecker({ preVote, startMs, confState: this.#initial }, (id) => this.#diskOf(id))
    this.#requests = new ClientRequests(this.checker)
    for (const node of this.nodes) {
      for (const [at, ref] of node.disk.refs.entries()) {
        this.checker.learnEntry(ref, node.disk.refs[at - 1]?.term ?? 0)
      }
      this.#start(node)
    }
  }

  /** The number of rounds since the start. */
  get round(): number {
    return this.#round
  }

  get faults(): RaftFaults {
    return this.#faults
  }

  get electionTicks(): number {
    return this.#config.electionTicks
  }

  /** Answered reads: index by context. */
  get readsReady(): ReadonlyMap<number, number> {
    return this.#requests.readsReady
  }

  // Actions of tests. Nodes are named by their position.

  /** The present peer at each position. */
  get ids(): readonly PeerId[] {
    return this.nodes.map(({ id }) => id)
  }

  raft(at: number): Raft {
    const raft = this.#node(at).raft
    invariant(raft !== undefined, 'The node is down', { at })
    return raft
  }

  disk(at: number): RaftDisk {
    return this.#node(at).disk
  }

  /** Positions of the running nodes that consider themselves leaders. */
  get leaders(): readonly number[] {
    return this.#positions((node) => node.raft?.status.role === 'leader')
  }

  /** Positions of the running nodes. */
  get running(): readonly number[] {
    return this.#positions(({ raft }) => raft !== undefined)
  }

  /** Terms of the committed entries, from index 1. */
  get committedTerms(): readonly number[] {
    return this.checker.committedTerms
  }

  /** The configuration after all committed entries. */
  get confState(): ConfState {
    return this.checker.confAt(this.checker.committedIndex)
  }

  /** Ids of voters whose disks are gone. */
  get wipedVoters(): readonly PeerId[] {
    const { voters, votersOutgoing } = this.confState
    return [...new Set([...voters, ...votersOutgoing])].filter((id) => this.#wiped.has(id))
  }

  /** Lets `rounds` rounds pass, faults included. */
  run(rounds: number): void {
    for (let i = 0; i < rounds; i++) {
      this.#round++
      strike(this)
      this.settle()
      for (const node of this.prng.shuffle(this.nodes)) {
        if (this.runs(node) && !this.prng.chance(this.#faults.skipTick)) {
          node.ticks++
          if (this.#options.twins?.() === true) this.#replaceByTwin(node)
          this.#step(node, { type: 'tick', clockMs: this.#clock(node), monotonicMs: this.#round * roundMs })
          this.#checkStall(node)
        }
      }
      this.settle()
    }
  }

  /** Runs until `condition`, at most `roundsMax`; then fails. */
  runUntil(condition: () => boolean, roundsMax: number): void {
    for (let i = 0; i <= roundsMax; i++) {
      if (condition()) return
      this.run(1)
    }
    invariant(false, 'The cluster did not get there in time', { roundsMax, round: this.#round })
  }

  /** Delivers all due messages, finishes all due writes, and does everything that follows at once. No node ticks. */
  settle(): void {
    for (let busy = true; busy;) {
      busy = false
      const arrived = this.#messages
      this.#messages = []
      for (const sent of arrived) {
        const { due, message } = sent
        const node = this.nodes[positionOf(message.to)]!
        if (due > this.#round || node.pausedUntil > this.#round) {
          this.#messages.push(sent)
          continue
        }
        busy = true
        if (node.raft !== undefined) this.#receive(node, message)
      }
      for (const node of this.nodes) {
        if (this.#finishWrites(node)) busy = true
        if (this.#finishFetch(node)) busy = true
      }
    }
  }

  /** Passes one input to a node, without settling. */
  step(at: number, input: Input): readonly Effect[] {
    return this.#step(this.#node(at), input)
  }

  /** Makes `at` campaign and settles. */
  campaign(at: number): void {
    this.step(at, { type: 'campaign' })
    this.settle()
  }

  /** Proposes a fresh payload of `bytes` at node `at`, without settling. */
  propose(at: number, bytes = 10): number {
    const proposal = { ...this.#requests.newProposal(), kind: 3, bytes }
    const clockMs = this.#clock(this.#node(at))
    this.counts['proposed']!++
    this.step(at, { type: 'propose', proposals: [proposal], clockMs })
    return proposal.proposalId
  }

  /** Proposes a change of membership at node `at`, without settling. */
  proposeConf(at: number, change: ConfChange): readonly Effect[] {
    const clockMs = this.#clock(this.#node(at))
    return this.step(at, { type: 'proposeConf', ...this.#requests.newProposal(), change, bytes: 40, clockMs })
  }

  /** Asks for a read at node `at`, without settling. Returns its context. */
  read(at: number, lease = false): number {
    const context = this.#requests.newRead()
    const wasLeader = this.#node(at).raft?.status.role === 'leader'
    const effects = this.step(at, { type: 'readIndex', context, lease, monotonicMs: this.#round * roundMs })
    if (effects.some(({ type }) => type === 'readReady') && this.confState.voters.length > 1) {
      this.counts['leaseReads']!++
      this.checker.checkLease(this.#node(at).raft!.status.term)
    }
    if (!wasLeader) this.counts['followerReads']!++
    return context
  }

  /** Cuts the links between the two groups. One-way: only those from the first to the second. */
  partition(from: readonly number[], to: readonly number[], oneWay = false): void {
    this.links.partition(from, to, oneWay)
  }

  isolate(at: number): void {
    this.partition(
      [at],
      this.#positions((_, other) => other !== at),
    )
  }

  heal(): void {
    this.links.heal()
  }

  hangDisk(at: number, hangs = true): void {
    this.#node(at).diskHangs = hangs
  }

  /** Crashes a node. A prefix of its pending writes reaches the disk, and none is acknowledged. */
  crash(at: number): void {
    const node = this.#node(at)
    this.counts['crashes']!++
    this.#say(() => `${at} crashes`)
    const parts = node.diskHangs ? [] : node.writes.flatMap(({ effect }) => partsOf(effect))
    const done = this.prng.between(0, parts.length)
    if (done > 0 && done < parts.length) this.counts['tornWrites']!++
    for (const part of parts.slice(0, done)) this.#writePart(node.disk, part)
    node.raft = undefined
    node.writes = []
    node.fetch = undefined
    node.diskHangs = false
    node.pausedUntil = 0
    node.downUntil = Infinity
  }

  restart(at: number): void {
    this.#start(this.#node(at))
  }

  /** Stops a node and removes its disk. Another peer, of the next incarnation, comes back there with an empty disk. */
  wipe(at: number): void {
    const node = this.#node(at)
    if (node.raft !== undefined) this.crash(at)
    this.counts['wipes']!++
    this.#say(() => `${at} loses its disk`)
    this.#wiped.set(node.id, node.disk)
    node.incarnation++
    node.id = peerId(at, node.incarnation)
    node.disk = emptyDisk(this.#initial, startMs)
  }

  /** Makes the machine's state durable, takes a snapshot of it and drops the log up to `keep` entries before it. */
  compact(at: number, keep = 0): void {
    const node = this.#node(at)
    const { raft, disk } = node
    if (raft === undefined || node.diskHangs || node.writes.some(({ effect }) => effect.snapshot !== undefined)) return
    const index = node.applied
    const term = raft.log.term(index)
    if (index <= disk.applied || term === undefined) return
    disk.applied = index
    disk.state = node.state
    disk.confState = node.confs.findLast((each) => each.index <= index)?.conf ?? disk.confState
    node.confs = node.confs.filter((each) => each.index > index)
    const time = refAt(disk, index)!.time
    disk.snapshot = { index, term, time, confState: disk.confState, digest: digestOf(node.state) }
    this.#step(node, { type: 'snapshotAvailable', meta: disk.snapshot })
    const upTo = index - keep
    if (upTo <= disk.base.index) return
    this.counts['compactions']!++
    compactDisk(disk, upTo)
    this.#step(node, { type: 'compact', index: upTo })
  }

  /** Ends all faults permanently: all nodes are up, and all links work. */
  calm(): void {
    this.#faults = noRaftFaults
    this.intercept = (message) => message
    this.heal()
    this.links.unclog()
    for (const node of this.nodes) {
      node.diskHangs = false
      node.pausedUntil = 0
      if (node.raft === undefined && !node.dismissed) this.#start(node)
    }
  }

  /**
   * Checks after {@link calm} that there is one leader, that a proposal commits everywhere, and that logs are equal.
   * Nodes that are not members are stopped, as an operator would do. `meanwhile` is called every round.
   */
  expectConvergence(roundsMax = 400, meanwhile: () => void = () => undefined): void {
    this.calm()
    converge(this, roundsMax, meanwhile)
  }

  /** Nodes of the members of {@link confState}. */
  get members(): readonly Node[] {
    const { voters, votersOutgoing, learners } = this.confState
    const ids = new Set([...voters, ...votersOutgoing, ...learners])
    return this.nodes.filter(({ id }) => ids.has(id))
  }

  // Nodes

  #node(at: number): Node {
    const node = this.nodes[at]
    if (node === undefined) throw new RangeError(`There is no node ${at}`)
    return node
  }

  #positions(holds: (node: Node, at: number) => boolean): number[] {
    return this.nodes.flatMap((node, at) => (holds(node, at) ? [at] : []))
  }

  #diskOf(id: PeerId): RaftDisk | undefined {
    const node = this.nodes[positionOf(id)]
    return node?.id === id ? node.disk : this.#wiped.get(id)
  }

  /** Whether the node is up and not paused. */
  runs(node: Node): boolean {
    return node.raft !== undefined && node.pausedUntil <= this.#round
  }

  #start(node: Node): void {
    const { disk } = node
    const { hardState, base, refs, applied, confState, snapshot } = disk
    this.#say(
      () => `${node.at} starts as ${node.id.slice(24)}, log ${base.index + 1}…${lastIndexOf(disk)}, applied ${applied}`,
    )
    node.raft = new Raft(this.#configOf(node), {
      hardState,
      refs,
      applied,
      confState,
      confIndex: applied,
      ...(base.index === 0 ? {} : { base }),
      ...(snapshot === undefined ? {} : { snapshot }),
    })
    node.applied = applied
    node.state = disk.state
    node.confs = []
    node.checkedCommit = 0
    node.downUntil = 0
    node.lastIoId = 0
    node.term = hardState.term
  }

  /** A dump is plain JSON. */
  #replaceByTwin(node: Node): void {
    const dump = JSON.parse(JSON.stringify(node.raft!.dump())) as RaftDump
    node.raft = Raft.fromDump(this.#configOf(node), dump)
  }

  #configOf({ at, id }: Node): RaftConfig {
    const priority = this.#options.priorities?.[at] ?? 0
    return { ...this.#config, id, priority, random: this.prng.float }
  }

  #clock(node: Node): number {
    const base = startMs + this.#round * roundMs
    if (this.#options.brokenClock === true && node === this.nodes[0])
      return base + this.prng.between(-24, 24) * 3_600_000
    return base + node.skewMs
  }

  #receive(node: Node, message: Message): void {
    if (message.type !== 'snapshot') {
      this.#step(node, { type: 'message', message, clockMs: this.#clock(node) })
      return
    }
    // An offer for another incarnation, or of a snapshot that is already here, is ignored.
    if (message.to !== node.id) return
    const due = this.#round + this.prng.between(0, this.#faults.snapshotRoundsMax)
    node.fetch ??= { message, due }
  }

  /** Handles the end of a fetched snapshot. Returns whether it arrived. */
  #finishFetch(node: Node): boolean {
    const { fetch } = node
    if (fetch === undefined || !this.runs(node) || fetch.due > this.#round) return false
    node.fetch = undefined
    const { message } = fetch
    const from = this.nodes[positionOf(message.from)]!
    const ok =
      from.id === message.from &&
      this.runs(from) &&
      !this.links.isCut(from.at, node.at) &&
      from.disk.snapshot !== undefined
    if (ok) this.#step(node, { type: 'message', message, clockMs: this.#clock(node) })
    else this.counts['snapshotsFailed']!++
    if (this.prng.chance(this.#faults.loseSnapshotStatus)) this.counts['snapshotStatusLost']!++
    else if (from.id === message.from && this.runs(from))
      this.#step(from, { type: 'snapshotStatus', peer: node.id, ok })
    return true
  }

  #step(node: Node, input: Input): readonly Effect[] {
    const { raft, id } = node
    invariant(raft !== undefined, 'A node that is down was stepped')
    if (input.type !== 'tick' && input.type !== 'applied') this.#say(() => `${node.at} ← ${show(input)}`)
    const before = raft.status
    const effects = raft.step(input)
    const wanted = input.type === 'message' && input.message.type === 'timeoutNow'
    this.checker.checkTerm({ id, raft, disk: node.disk }, node.term, wanted)
    node.term = raft.status.term
    if (raft.status.quiesced && !before.quiesced) this.counts['slept']!++
    for (const effect of effects) this.#handle(node, raft, effect)
    const after = raft.status
    if (before.role === 'leader' && after.role === 'leader' && after.commit > before.commit) {
      const term = raft.log.term(after.commit)
      invariant(term === after.term, 'A leader committed an entry of an earlier term by counting (Raft §3.6.2)', {
        term,
      })
    }
    const confIndex = Math.min(before.commit, before.durableIndex)
    if (node.raft === raft) this.counts['committed']! += this.#checkCommit(node, raft, confIndex)
    return effects
  }

  #handle(node: Node, raft: Raft, effect: Effect): void {
    if (effect.type !== 'send' || effect.message.type !== 'heartbeat') this.#say(() => `${node.at} → ${show(effect)}`)
    switch (effect.type) {
      case 'append':
        return this.#beginWrite(node, raft, effect)
      case 'send':
        this.checker.checkPromise({ id: node.id, disk: node.disk, raft }, effect.message)
        return this.#transmit(effect.message)
      case 'committed':
        return this.#apply(node, effect.index)
      case 'confChanged':
        this.#checkCommit(node, raft, node.applied)
        this.checker.checkConf(effect.index, effect.confState)
        node.confs.push({ index: effect.index, conf: effect.confState })
        return this.#countConf(effect.confState)
      case 'readReady':
        this.counts['reads']!++
        return this.#requests.readReady(effect.context, effect.index)
      case 'readFailed':
        this.counts['readsFailed']!++
        return
      case 'lost':
        this.counts['lost']!++
        return this.#requests.lost(effect.proposalId, raft.log.base.index)
      case 'roleChanged':
        if (effect.role === 'leader') {
          this.counts['elections']!++
          this.checker.checkNewLeader({ id: node.id, disk: node.disk, raft }, effect.term)
        } else if (this.checker.isLeaderOf(effect.term, node.id)) {
          this.counts['stepDowns']!++
        }
        return
      case 'forwarded':
        this.counts['forwarded']!++
        return
      case 'transferred':
        this.counts['transfers']!++
        return
      case 'transferFailed':
        this.counts['transfersFailed']!++
        return
      case 'dropped':
      case 'leaderChanged':
        return
    }
  }

  /** Checks the entries that the node has committed since the last check, and returns their number. */
  #checkCommit(node: Node, raft: Raft, confIndex: number): number {
    const count = this.checker.checkCommit({ id: node.id, raft, disk: node.disk }, node.checkedCommit, confIndex)
    node.checkedCommit = Math.max(node.checkedCommit, raft.status.commit)
    return count
  }

  #countConf({ votersOutgoing, learners, voters }: ConfState): void {
    this.counts['confChanges']!++
    if (votersOutgoing.length > 0) this.counts['jointConfs']!++
    if (learners.length > 0) this.counts['learners']!++
    if (voters.some((id) => !id.endsWith('00000000'))) this.counts['replaced']!++
  }

  /** Applies committed entries that are on the disk to the machine in memory. */
  #apply(node: Node, index: number): void {
    for (let next = node.applied + 1; next <= index; next++) {
      const ref = refAt(node.disk, next)
      invariant(ref !== undefined, 'An entry was announced that is not on the disk', { index: next })
      node.state = applyTo(node.state, ref)
      node.applied = next
    }
    // The announcement comes first, because the checks of this step may be the first to see these entries committed.
    this.#checkCommit(node, node.raft!, node.applied)
    this.checker.checkState(node.applied, node.state)
    this.#step(node, { type: 'applied', index })
  }

  // Disk

  #beginWrite(node: Node, raft: Raft, effect: RaftWrite): void {
    invariant(effect.ioId === node.lastIoId + 1, 'Write ids have a gap')
    node.lastIoId = effect.ioId
    for (const { ref, proposalId } of effect.entries) {
      const prevTerm = raft.log.term(ref.index - 1) ?? 0
      this.checker.learnEntry(ref, prevTerm)
      if (proposalId === undefined) continue
      this.#requests.appended(proposalId, ref)
      this.#checkStamp(ref.time, this.checker.timeOf(ref.index - 1, prevTerm))
    }
    const due = this.#round + this.prng.between(0, this.#faults.writeRoundsMax)
    node.writes.push({ effect, due, tick: node.ticks })
  }

  #finishWrites(node: Node): boolean {
    if (node.diskHangs || !this.runs(node)) return false
    let ioId = 0
    while (node.writes.length > 0 && node.writes[0]!.due <= this.#round) {
      const { effect } = node.writes.shift()!
      for (const part of partsOf(effect)) this.#writePart(node.disk, part)
      if (effect.snapshot !== undefined) this.#installed(node, effect.snapshot)
      ioId = effect.ioId
    }
    if (ioId === 0) return false
    this.#step(node, { type: 'appended', ioId })
    if (this.prng.chance(this.#faults.repeatAppended)) {
      this.#step(node, { type: 'appended', ioId: this.prng.between(1, ioId) })
    }
    return true
  }

  #installed(node: Node, meta: SnapshotMeta): void {
    this.counts['snapshotsInstalled']!++
    node.applied = meta.index
    node.state = stateIn(meta)
    node.confs = []
    this.checker.checkState(meta.index, node.state)
  }

  #writePart(disk: RaftDisk, part: WritePart): void {
    if (part.truncateFrom !== undefined) {
      this.counts['truncations']!++
      this.checker.checkTruncation(disk, part.truncateFrom)
    }
    writePart(disk, part)
  }

  // Network

  #transmit(sent: Message): void {
    const from = positionOf(sent.from)
    const to = positionOf(sent.to)
    const message = this.intercept(sent)
    if (message === undefined || this.links.isCut(from, to)) return
    const copies = this.prng.chance(this.#faults.drop) ? 0 : this.prng.chance(this.#faults.duplicate) ? 2 : 1
    if (copies === 0) this.counts['dropped']!++
    if (copies === 2) this.counts['duplicated']!++
    const earliest = Math.max(this.#round, this.links.cloggedUntil(from, to))
    for (let i = 0; i < copies; i++) {
      this.#messages.push({ message, due: earliest + this.prng.between(0, this.#faults.messageRoundsMax) })
    }
  }

  /**
   * True if the cluster can lose the disk of `id`: every configuration that a node may use after a restart then lacks
   * only a minority. A change takes effect where it is known to be committed, so an old one may live on for a while.
   */
  canLose(id: PeerId): boolean {
    const last = this.checker.committedIndex
    const changing = this.nodes.some(({ disk, raft }) => {
      const inLog = raft?.log.nextChange(last) !== undefined
      return inLog || disk.refs.some(({ index, change }) => index > last && change !== undefined)
    })
    if (changing) return false
    const known = this.members.map(({ disk }) => Math.max(disk.hardState.commit, disk.applied))
    const confs = this.checker.confsSince(Math.min(last, ...known))
    return confs.every(({ voters, votersOutgoing }) =>
      [voters, votersOutgoing].every((each) => {
        const gone = each.filter((voter) => voter === id || this.#wiped.has(voter)).length
        return !each.includes(id) || gone < each.length / 2
      }),
    )
  }

  // Checks that need the network's own clock

  /** One broken clock must not move a stamp further than the allowed error beyond the correct clocks. */
  #checkStamp(time: number, before: number | undefined): void {
    if (this.confState.voters.length < 3 || time === before) return
    const limit = startMs + this.#round * roundMs + skewMsMax + this.#config.maxClockErrorMs
    invariant(time <= limit, 'A stamp runs ahead of every sane clock', { time, limit })
  }

  #checkStall(node: Node): void {
    const { diskStallTicks } = this.#config
    const oldest = node.writes[0]?.tick
    if (diskStallTicks === 0 || oldest === undefined || node.ticks - oldest <= diskStallTicks) return
    invariant(node.raft?.status.role !== 'leader', 'A leader whose disk hangs goes on leading', { node: node.at })
  }

  #say(line: () => string): void {
    this.#options.trace?.(`${this.#round} ${line()}`)
  }
}
