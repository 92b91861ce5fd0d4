/** `cipherlog.toml` of a cluster's folder, which the SDK reads too. */
export { formatProfile, readProfile, tlsOf, type Profile } from '@cipherlog/client/profile'
