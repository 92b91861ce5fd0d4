/** Saves a file that the page has made. */

/** A blob has the origin of the page, so its type is one that no browser displays or runs. */
export function download(name: string, content: string | Uint8Array | Blob): void {
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob([content as BlobPart], { type: 'application/octet-stream' }))
  link.download = name
  link.click()
  // The browser has begun to read it by then.
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000)
}
