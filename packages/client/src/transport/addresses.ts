/** The addresses of replicas: `https://host:port`. */

export function isAddress(address: string): boolean {
  if (!URL.canParse(address)) return false
  const { protocol, username, password, pathname, search, hash } = new URL(address)
  return protocol === 'https:' && username + password + search + hash === '' && (pathname === '/' || pathname === '')
}

export function checkedAddress(address: string): string {
  if (!isAddress(address)) {
    throw new TypeError(`an endpoint must be https://host:port, not ${JSON.stringify(address)}`)
  }
  return new URL(address).origin
}
