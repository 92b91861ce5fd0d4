/**
 * The frame of the page: its tabs, and what they share. The URL fragment names the tab, so the back button, bookmarks and
 * links work.
 */
import { html, nothing, render } from 'lit-html'
import { fromHex } from '@cipherlog/core'
import { pickedFiles, type PickedFile } from '../audit/drop/picked-files.ts'
import { AuditTab } from '../audit/index.ts'
import { mountCluster } from '../cluster/index.ts'
import { mountCommands } from '../commands/index.ts'
import { mountKeys } from '../keys/index.ts'
import { mountLog } from '../log/index.ts'
import { mountNamespaces } from '../namespaces/index.ts'
import { mountPolls } from '../polls/index.ts'
import { ClusterWatch } from '../watch/cluster-watch.ts'
import { originOf } from '../watch/node-client.ts'
import { RootProof } from '../watch/root-proof.ts'
import { startAuditWorker } from './audit-worker.ts'
import type { PageContext, SeenCheckpoint } from './context.ts'
import { takeDrops } from './drops.ts'
import { browserStore, TrustStore } from './pinned-trust.ts'
import { trustBar } from './trust-bar.ts'
import { UserTrust } from './user-trust.ts'

interface Tab {
  readonly id: string
  readonly name: string
  /** Fills the element when the tab is opened for the first time. */
  readonly mount: (element: HTMLElement, shell: Shell) => void
}

const tabs: readonly Tab[] = [
  { id: 'cluster', name: 'Cluster', mount: mountCluster },
  { id: 'log', name: 'Log', mount: mountLog },
  { id: 'commands', name: 'Commands', mount: mountCommands },
  { id: 'namespaces', name: 'Namespaces', mount: mountNamespaces },
  { id: 'keys', name: 'Keys and clients', mount: mountKeys },
  { id: 'polls', name: 'Polls', mount: mountPolls },
  { id: 'audit', name: 'Audit', mount: (element, shell) => (shell.audit = new AuditTab(element, shell)) },
]

export class Shell implements PageContext {
  readonly node: string | undefined = nodeOfPage(location)
  /** Undefined until the user enters the address of a node. */
  readonly watch: ClusterWatch | undefined
  /** Whether this browser remembers what it trusts and has seen. */
  readonly isLasting: boolean
  /** Records of the newest tree that this browser had verified in an earlier visit. */
  seenBefore = 0
  readonly trust: UserTrust
  /** Undefined until its tab is opened, or a file is given. */
  audit: AuditTab | undefined
  #refusal = ''
  readonly #listeners: (() => void)[] = []
  readonly #header = document.createElement('header')
  readonly #main = document.createElement('main')
  readonly #spoken = document.createElement('p')
  readonly #opened = new Map<string, HTMLElement>()

  constructor() {
    const { store, isLasting } = browserStore('localStorage')
    this.isLasting = isLasting
    const pins = new TrustStore(store, Date.now)
    const session = browserStore('sessionStorage').store
    this.trust = new UserTrust({ session, pins, node: this.node, now: Date.now, onChange: () => this.#verifyAgain() })
    this.#spoken.className = 'only-spoken'
    this.#spoken.setAttribute('role', 'status')
    if (this.node === undefined) return
    this.watch = new ClusterWatch({
      home: this.node,
      proofFor: ({ cluster, origin }) => {
        const { policy } = this.trust.cluster ?? pins.pinFirst(this.node!, fromHex(cluster))
        const proof = new RootProof(policy, store)
        this.seenBefore = proof.trees.sizeBefore(origin)
        return proof
      },
      onChange: () => this.#changed(),
    })
  }

  start(): void {
    document.body.append(this.#header, this.#main, this.#spoken)
    addEventListener('hashchange', () => this.#show())
    takeDrops((files, isOwn) => this.#take(files, isOwn))
    this.#show()
    this.watch?.start()
  }

  get trailUrl(): string | undefined {
    return this.node && `${this.node}/trail/`
  }

  refuseTrust(why: string): void {
    this.#refusal = why
    this.#changed()
  }

  show(tab: 'audit'): void {
    if (shownTab().id === tab) return
    location.hash = tab
    this.#show()
  }

  #take(files: AsyncIterable<PickedFile[]>, isOwn: boolean): void {
    this.#mounted(tabOf('audit')!)
    this.audit!.take(files, isOwn)
  }

  /** Trusts the cluster that answers now, as at a first visit. */
  trustCurrent(): void {
    const here = this.watch?.nodes.filter(({ answer }) => answer === 'here') ?? []
    const { status } = here.find(({ client }) => client.address === this.node) ?? here[0] ?? {}
    if (status === undefined) return
    this.trust.startAgain(fromHex(status.cluster))
  }

  #verifyAgain(): void {
    this.#refusal = ''
    this.watch?.resetProof()
    this.#changed()
  }

  get checkpoint(): SeenCheckpoint | undefined {
    const proven = this.watch?.proof?.proven
    if (proven === undefined) return undefined
    const { origin, size, rootHash } = proven.checkpoint
    return { origin, size, rootHash, note: proven.note }
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  startAuditWorker(): Promise<Worker> {
    return startAuditWorker()
  }

  announce(sentence: string): void {
    if (this.#spoken.textContent !== sentence) this.#spoken.textContent = sentence
  }

  #changed(): void {
    this.#drawHeader()
    for (const listener of this.#listeners) listener()
  }

  #mounted({ id, mount }: Tab): HTMLElement {
    let element = this.#opened.get(id)
    if (element === undefined) {
      element = document.createElement('div')
      element.className = `tab tab-${id}`
      element.hidden = id !== shownTab().id
      this.#opened.set(id, element)
      this.#main.append(element)
      mount(element, this)
    }
    return element
  }

  #show(): void {
    const { name } = shownTab()
    const element = this.#mounted(shownTab())
    // Hidden tabs stay mounted, so that an audit keeps running.
    for (const each of this.#opened.values()) each.hidden = each !== element
    document.title = `${name} · Cipherlog`
    this.#changed()
  }

  #drawHeader(): void {
    const shown = shownTab()
    // Without a node, the other tabs would be empty.
    const offered = tabs.filter(({ id }) => this.node !== undefined || id === 'cluster' || id === 'audit')
    const name = this.watch?.proof?.proven?.registry.genesis.name
    render(
      html`<a class="brand" href="#cluster">
          <svg viewBox="0 0 32 32" aria-hidden="true"><path d="M7 9h18M7 16h18M7 23h9m5 0 2.4 2.4L28 20" /></svg>
          Cipherlog
        </a>
        ${name === undefined ? nothing : html`<span class="cluster-name">${name}</span>`}
        <nav aria-label="Sections">
          ${offered.map(
            (tab) => html`<a href="#${tab.id}" aria-current=${tab.id === shown.id ? 'page' : nothing}>${tab.name}</a>`,
          )}
        </nav>
        ${trustBar(this.trust, { refusal: this.#refusal, onFiles: (input) => this.#take(pickedFiles(input), true) })}`,
      this.#header,
    )
  }
}

/** A copy that knows no node opens with the audit, which is the only tab that needs none. */
const shownTab = (): Tab =>
  tabOf(location.hash.slice(1).split('/', 1)[0]) ?? tabOf(nodeOfPage(location) === undefined ? 'audit' : 'cluster')!

const tabOf = (wanted: string | undefined): Tab | undefined => tabs.find(({ id }) => id === wanted)

/** The node that served the page, or the one that `?node=https://host:port` names. */
function nodeOfPage(page: Pick<Location, 'protocol' | 'origin' | 'search'>): string | undefined {
  const named = originOf(new URLSearchParams(page.search).get('node') ?? '')
  return named ?? (page.protocol === 'https:' ? page.origin : undefined)
}
