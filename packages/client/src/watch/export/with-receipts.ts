/** Gives the entries of an export the receipts of their leaves. Each receipt is a request, so several are under way at once. */
import { parsePosition } from '@cipherlog/format'
import type { Receipt } from '../../trust/receipt.ts'
import type { StoredEntry } from '../log-entry.ts'

export interface ExportedEntry extends StoredEntry {
  /** Only for a self-contained export. The entries of one leaf share it. */
  readonly ofLeaf?: Receipt
}

const receiptsTogether = 16
/** The ciphertexts of the entries that wait for receipts. */
const waitingBytesMax = 2 ** 23

export async function* withReceipts(
  entries: AsyncIterable<StoredEntry>,
  signal: AbortSignal,
): AsyncGenerator<StoredEntry & { readonly ofLeaf: Receipt }> {
  const waiting: { readonly entry: StoredEntry; readonly receipt: Promise<Receipt>; readonly isFirst: boolean }[] = []
  /** By origin, because the entries of parallel groups can alternate. */
  const last = new Map<string, { readonly leaf: number; readonly receipt: Promise<Receipt> }>()
  let [receipts, bytes] = [0, 0]
  const next = async () => {
    const { entry, receipt, isFirst } = waiting.shift()!
    receipts -= Number(isFirst)
    bytes -= bytesOf(entry)
    return { ...entry, ofLeaf: await receipt }
  }
  for await (const entry of entries) {
    const { origin, leaf } = parsePosition(entry.position)
    const isFirst = last.get(origin)?.leaf !== leaf
    if (isFirst) {
      // A trail must extend the checkpoint, and it never holds an interim one.
      const receipt = entry.receipt({ published: true, signal })
      // Any error is thrown at its turn, unless the export has ended before.
      receipt.catch(() => undefined)
      last.set(origin, { leaf, receipt })
    }
    waiting.push({ entry, receipt: last.get(origin)!.receipt, isFirst })
    receipts += Number(isFirst)
    bytes += bytesOf(entry)
    while (receipts >= receiptsTogether || bytes > waitingBytesMax) yield await next()
  }
  while (waiting.length > 0) yield await next()
}

const bytesOf = ({ stored }: StoredEntry): number => stored.bodies?.ciphertext?.length ?? 0
