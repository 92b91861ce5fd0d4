/** Files and folders that a person drops or picks, in portions, so that a folder with thousands of files does not hold up the page. */

/** The file is undefined if the browser could not open it. The path of such a folder ends with a slash. */
export type PickedFile = readonly [path: string, file: File | undefined]

/** Files of one portion. A browser takes about 0.1 ms for each. */
const portion = 32

/** Only Chromium has handles, and only in a secure context. */
type Item = DataTransferItem & { getAsFileSystemHandle?(): Promise<FileSystemDirectoryHandle | null> }

/**
 * Everything below what was dropped. Call it while the event is being handled, because the list is empty afterwards.
 *
 * Chromium fails every read through an entry on a page that was opened from a disk, so entries are the last choice.
 */
export function droppedFiles({ items }: DataTransfer): AsyncGenerator<PickedFile[]> {
  const sources = [...items].flatMap((item: Item): (Iterable<PickedFile> | AsyncIterable<PickedFile>)[] => {
    const [file, entry] = [item.getAsFile(), item.webkitGetAsEntry()]
    if (entry?.isDirectory !== true) return file === null ? [] : [[[file.name, file]]]
    const handle = item.getAsFileSystemHandle?.()
    return [handle === undefined ? filesOfEntries([entry]) : filesOfHandle(`${entry.name}/`, handle)]
  })
  async function* all(): AsyncGenerator<PickedFile> {
    for (const source of sources) yield* source
  }
  return inPortions(all())
}

/** The files of an `<input type="file">`. */
export function pickedFiles(input: HTMLInputElement): AsyncGenerator<PickedFile[]> {
  const files = input.files ?? []
  async function* all(): AsyncGenerator<PickedFile> {
    for (const file of files) yield [file.webkitRelativePath || file.name, file]
    // A browser reports no change if the same file is picked again.
    input.value = ''
  }
  return inPortions(all())
}

async function* filesOfHandle(
  path: string,
  folder: FileSystemDirectoryHandle | Promise<FileSystemDirectoryHandle | null>,
): AsyncGenerator<PickedFile> {
  const handles = await unlessRefused(async () => {
    const listed = await folder
    if (listed === null) return undefined
    const all = []
    for await (const handle of listed.values()) all.push(handle)
    return all
  })
  if (handles === undefined) return yield [path, undefined]
  for (const handle of handles) {
    if (handle.kind === 'directory') yield* filesOfHandle(`${path}${handle.name}/`, handle)
    else yield [path + handle.name, await unlessRefused(() => handle.getFile())]
  }
}

async function* filesOfEntries(entries: readonly FileSystemEntry[]): AsyncGenerator<PickedFile> {
  for (const entry of entries) {
    const path = entry.fullPath.slice(1)
    if (entry.isDirectory) {
      const reader = (entry as FileSystemDirectoryEntry).createReader()
      // A browser gives a hundred entries at a time, and none at the end.
      let some = await entriesOf(reader)
      for (; some !== undefined && some.length > 0; some = await entriesOf(reader)) yield* filesOfEntries(some)
      if (some === undefined) yield [`${path}/`, undefined]
    } else {
      const file = entry as FileSystemFileEntry
      yield [path, await unlessRefused(() => new Promise<File>((resolve, reject) => file.file(resolve, reject)))]
    }
  }
}

const entriesOf = (reader: FileSystemDirectoryReader): Promise<FileSystemEntry[] | undefined> =>
  unlessRefused(() => new Promise((resolve, reject) => reader.readEntries(resolve, reject)))

/** Undefined if the browser fails, for example because the file was deleted. The page then names the file. */
async function unlessRefused<T>(open: () => Promise<T>): Promise<T | undefined> {
  try {
    return await open()
  } catch (error) {
    if (error instanceof DOMException) return undefined
    throw error
  }
}

async function* inPortions(files: AsyncIterable<PickedFile>): AsyncGenerator<PickedFile[]> {
  let some: PickedFile[] = []
  for await (const file of files) {
    if (some.push(file) < portion) continue
    yield some
    some = []
    await new Promise((resolve) => setTimeout(resolve))
  }
  if (some.length > 0) yield some
}
