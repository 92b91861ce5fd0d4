/** What the user can do about a server that does not answer. A browser does not tell a page whether a certificate is the cause. */

export const certificateHint = (url: string): string =>
  `If the server has a self-signed certificate, as nodes do by default, open ${URL.parse(url)?.origin ?? url}/ in this browser once, and accept the certificate.`
