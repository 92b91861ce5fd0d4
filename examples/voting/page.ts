/** The voter's side. The ballot is encrypted, proven and signed here, and goes straight to the nodes. */
import { Cipherlog, CipherlogError, openBrowserStore, type Poll } from 'cipherlog'
import { requestToJoin } from 'cipherlog/operator'
import { decodeTrustPolicy, verifyReceipt, type TrustPolicy } from 'cipherlog/verify'

const find = <T extends HTMLElement>(selector: string): T => document.querySelector<T>(selector)!
const form = find<HTMLFormElement>('form')
const say = (text: string): void => void (find('[role=status]').textContent = text)

async function ask(path: string, init?: RequestInit): Promise<Response> {
  const response = await fetch(path, init)
  if (!response.ok) throw new Error(await response.text())
  return response
}

async function start(): Promise<void> {
  const endpoints = (await (await ask('/endpoints')).json()) as string[]
  find<HTMLAnchorElement>('#certificate a').href = `${endpoints[0]!}/healthz`
  const trustPolicy = decodeTrustPolicy(await (await ask('/trust-policy.cbor')).bytes())
  const { keyring, memory } = await openBrowserStore(trustPolicy)
  // The request has only public keys. The server decides whether this person may vote.
  await ask('/join', { method: 'POST', body: await requestToJoin(keyring, trustPolicy.cluster) })
  const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring, memory, readMsMax: 5_000 })

  const poll = log.poll('lunch')
  const { question, options, closesAt } = await poll.info()
  find('h1').textContent = question ?? poll.namespace
  find('#closes').textContent = `Secret ballot, open until ${new Date(closesAt).toLocaleTimeString()}`
  for (const value of options) {
    const input = Object.assign(document.createElement('input'), {
      type: 'radio',
      name: 'choice',
      value,
      required: true,
    })
    find('fieldset').appendChild(document.createElement('label')).append(input, value)
  }
  form.hidden = false
  form.addEventListener('submit', (event) => {
    event.preventDefault()
    vote(poll, find<HTMLInputElement>('input:checked').value, trustPolicy).catch(showError)
  })
  await showResult(poll, closesAt)
}

async function vote(poll: Poll, choice: string, trustPolicy: TrustPolicy): Promise<void> {
  form.hidden = true
  say('Encrypting and sending your ballot…')
  const done = await poll.vote([choice])
  say('Waiting for the receipt…')
  const { bytes, bundle } = await done.receipt()
  // `receipt()` has verified it already. This is the check that anybody can repeat later, offline.
  const { leafIndex, checkpoint } = verifyReceipt({
    receipt: bytes,
    bundle,
    command: done.command,
    trustPolicy,
  })
  say('')
  find('#receipt p').textContent =
    `This browser has verified the receipt: your ballot is leaf ${leafIndex} of ${checkpoint.size} that the nodes have signed. The receipt does not show your choice.`
  find<HTMLAnchorElement>('#receipt a').href = URL.createObjectURL(new Blob([bytes.slice()]))
  find('#receipt').hidden = false
}

async function showResult(poll: Poll, closesAt: number): Promise<void> {
  const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))
  await sleep(closesAt - Date.now())
  form.hidden = true
  find('#closes').textContent = 'Secret ballot, closed'
  for (;;) {
    try {
      for (const { option, votes } of (await poll.result()).counts) {
        find('#result ul').appendChild(document.createElement('li')).append(`${option}: ${votes}`)
      }
      find('#result').hidden = false
      return say('')
    } catch (error) {
      if (!(error instanceof CipherlogError) || error.code !== 'ERR_POLL_NOT_OPENED') throw error
      say(error.message)
      await sleep(1_000)
    }
  }
}

function showError(error: Error): void {
  const code = error instanceof CipherlogError ? error.code : undefined
  say('')
  find('[role=alert]').textContent = code === 'ERR_REJECTED_VOTED' ? 'You have already voted.' : error.message
  find('#certificate').hidden = code !== 'ERR_UNAVAILABLE'
}

start().catch(showError)
