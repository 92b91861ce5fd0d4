/** Keys in hardware or a key service, over PKCS #11. Node only. */
export { isSealedToToken, openToken, Token } from './token.ts'
export * as pkcs11 from './pkcs11.ts'
export { isTokenOutage } from './token-errors.ts'
