/**
 * Starts the auditor's worker from a Blob, because browsers do not start workers from `file:` URLs. The single-file page
 * embeds the worker's source.
 */
export async function startAuditWorker(): Promise<Worker> {
  const text = document.querySelector('#audit-worker')?.textContent ?? (await fetchText('audit-worker.js'))
  const url = URL.createObjectURL(new Blob([text], { type: 'text/javascript' }))
  const worker = new Worker(url)
  // The browser reads the Blob when the worker starts; its first message comes after that.
  worker.addEventListener('message', () => URL.revokeObjectURL(url), { once: true })
  return worker
}

async function fetchText(name: string): Promise<string> {
  const response = await fetch(name)
  if (!response.ok) throw new Error(`${name} could not be loaded (status ${response.status})`)
  return response.text()
}
