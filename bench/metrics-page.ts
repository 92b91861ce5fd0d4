/** What a node counts about itself, as Prometheus would fetch it. */
import { get } from 'node:https'
import { text } from 'node:stream/consumers'

/** @param endpoint - `https://host:port` */
export function metricsPage(endpoint: string): Promise<string> {
  return new Promise((resolve, reject) => {
    // Nodes of a bench have certificates of their own, and nothing here is believed but figures.
    const request = get(`${endpoint}/metrics`, { rejectUnauthorized: false }, (response) => {
      text(response).then(resolve, reject)
    })
    request.once('error', reject)
  })
}
