/** Fetches the metrics of a node, as Prometheus would. */
import { get } from 'node:https'
import { text } from 'node:stream/consumers'

/** @param endpoint - `https://host:port` */
export function metricsPage(endpoint: string): Promise<string> {
  return new Promise((resolve, reject) => {
    // The nodes of a bench have self-signed certificates, and only figures are read here.
    const request = get(`${endpoint}/metrics`, { rejectUnauthorized: false }, (response) => {
      text(response).then(resolve, reject)
    })
    request.once('error', reject)
  })
}
