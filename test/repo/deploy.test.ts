/** The Kubernetes manifests: valid by the schemas of Kubernetes, and of one mind with the commands that go with them. */
import { readFileSync } from 'node:fs'
import { validate as validateSet } from 'kubernetes-models/_schemas/IoK8sApiAppsV1StatefulSet'
import { validate as validateService } from 'kubernetes-models/_schemas/IoK8sApiCoreV1Service'
import { validate as validateBudget } from 'kubernetes-models/_schemas/IoK8sApiPolicyV1PodDisruptionBudget'
import type { StatefulSet } from 'kubernetes-models/apps/v1'
import type { Service } from 'kubernetes-models/v1'
import { parseAllDocuments } from 'yaml'
import { expect, test } from 'vitest'

const text = readFileSync(new URL('../../deploy/kubernetes.yaml', import.meta.url), 'utf8')
const manifests = (changed = text): unknown[] =>
  parseAllDocuments(changed).map((document) => {
    expect(document.errors).toEqual([])
    return document.toJS() as unknown
  })
const validators = { Service: validateService, PodDisruptionBudget: validateBudget, StatefulSet: validateSet }

/**
 * The schemas allow fields that they do not know, and Kubernetes drops those. A validator looks at each field that it knows.
 * @returns fields of `data` that nobody has looked at.
 */
function watched(data: unknown, path = ''): { readonly value: unknown; readonly unread: () => string[] } {
  if (typeof data !== 'object' || data === null) return { value: data, unread: () => [] }
  const inner = new Map(Object.entries(data).map(([name, value]) => [name, watched(value, `${path}/${name}`)]))
  const read = new Set<string>()
  const value = new Proxy(data, {
    get(target, name: string) {
      read.add(name)
      return inner.get(name)?.value ?? (Reflect.get(target, name) as unknown)
    },
  })
  const unread = () => [...inner].flatMap(([name, each]) => (read.has(name) ? each.unread() : [`${path}/${name}`]))
  return { value, unread }
}

/** What is wrong with the manifests, by the schemas. */
function problemsIn(changed: string): string[] {
  return manifests(changed).flatMap((manifest) => {
    const { value, unread } = watched(manifest)
    const validate = validators[(manifest as { readonly kind: keyof typeof validators }).kind]
    if (validate(value)) return unread()
    // Its type does not say so.
    const { errors } = validate as unknown as { readonly errors: readonly { readonly instancePath: string }[] }
    return errors.map(({ instancePath }) => instancePath)
  })
}

test('every manifest has the fields that Kubernetes knows, with values of their types', () => {
  expect(problemsIn(text)).toEqual([])
  expect(problemsIn(text.replace('livenessProbe', 'livenesProbe'))).toEqual([
    '/spec/template/spec/containers/0/livenesProbe',
  ])
  expect(problemsIn(text.replace('replicas: 3', 'replicas: three'))).toEqual(['/spec/replicas'])
})

test('starting a pod changes no file permissions, so that only the node can read its keys', () => {
  const sets = manifests().filter((each) => (each as StatefulSet).kind === 'StatefulSet') as StatefulSet[]
  const policies = sets.map(({ spec }) => spec!.template.spec!.securityContext!.fsGroupChangePolicy)
  expect(policies).toEqual(['OnRootMismatch', 'OnRootMismatch'])
})

test('pods have the names, ports and probes of the nodes that the commands in the manifest make for them', () => {
  const [service, , set] = manifests() as [Service, unknown, StatefulSet]
  const [, init] = /admin cipherlog (init --hosts cipherlog-0\..*)/.exec(text)!
  const names = Array.from(
    { length: set.spec!.replicas! },
    (_, i) => `${set.metadata!.name}-${i}.${service.metadata!.name}`,
  )
  expect(set.spec!.serviceName).toBe(service.metadata!.name)
  expect(/(?<=--hosts )\S+/.exec(init!)![0].split(',')).toEqual(names)
  const port = Number(/(?<=--base-port )\d+/.exec(init!))
  const [node] = set.spec!.template.spec!.containers
  // Replicas listen for each other 100 above their APIs.
  expect(node!.ports!.map(({ containerPort }) => containerPort)).toEqual([port, port + 100])
  expect(service.spec!.ports!.map((each) => each.port)).toEqual([port, port + 100])
})

test('Prometheus scrapes often enough for the rates of the dashboard', () => {
  const manual = readFileSync(new URL('../../docs/operating/monitoring.md', import.meta.url), 'utf8')
  const [, settings] = /```yaml\n([^`]*)```/.exec(manual)!
  const [{ scrape_configs: jobs }] = manifests(settings) as [{ scrape_configs: { scrape_interval?: string }[] }]
  // Grafana takes 15 s for granted, and so asks for the rate of a minute. A rate needs two values.
  expect(jobs.map((job) => job.scrape_interval)).toEqual(['15s'])
})

test('the Helm chart has the same alert rules as Prometheus', () => {
  // Helm reads no file outside a chart, and npm packs no symbolic link.
  const read = (path: string): string => readFileSync(new URL(`../../deploy/${path}`, import.meta.url), 'utf8')
  expect(read('helm/cipherlog/alerts.yaml')).toBe(read('prometheus-alerts.yaml'))
})
