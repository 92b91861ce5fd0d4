/** The environment variables of all programs, beside those that override a node's settings. */

/** `npm run reference-docs` publishes these comments. */
export type Variable =
  // The command and the SDK
  /** The secret of a client, for `open`, `Cipherlog.fromSecret` and the commands that run beside an application. */
  | 'CIPHERLOG_SECRET'
  /** The path of a file with that secret. If both variables are set, they must give the same secret. */
  | 'CIPHERLOG_SECRET_FILE'
  /**
   * The cluster directory; default: `.cipherlog`. Its `cipherlog.toml` has the cluster's `endpoints`, and optionally a `token` and the
   * `ca` of a proxy.
   */
  | 'CIPHERLOG_DIR'
  /** The passphrase of the keyring. */
  | 'CIPHERLOG_PASSPHRASE'
  /** The passphrase for a keyring that a command creates or changes. */
  | 'CIPHERLOG_NEW_PASSPHRASE'
  /** The passphrase of a recovery kit. */
  | 'CIPHERLOG_KIT_PASSPHRASE'
  /** The PKCS #11 URI of a hardware token that keeps the signing keys. */
  | 'CIPHERLOG_TOKEN'
  /** The PIN of that token. */
  | 'CIPHERLOG_PIN'
  /** The folder with the modules of your own state machines, for nodes, audits, backups and restores. */
  | 'CIPHERLOG_MACHINES_DIR'
  /** The range from which `--base-port 0` and `cipherlog/testing` choose free ports; default: `10240-32767`. */
  | 'CIPHERLOG_PORT_RANGE'
  /** With `off`, the SDK and a node load none of Cipherlog's native code, and compute the same results more slowly. */
  | 'CIPHERLOG_NATIVE'
  // The bridge to NATS
  /** The servers, separated by commas; default: `nats://127.0.0.1:4222`. A URL with `tls://` requires TLS. */
  | 'NATS_URL'
  /** A credentials file. */
  | 'NATS_CREDS'
  /** A file with the seed of an NKey. */
  | 'NATS_NKEY'
  /** A token. */
  | 'NATS_TOKEN'
  /** A user name. */
  | 'NATS_USER'
  /** The password of that user. */
  | 'NATS_PASSWORD'
  /** A PEM file with the authority of the server's certificate. */
  | 'NATS_CA'
  /** A PEM file with a client certificate. */
  | 'NATS_CERT'
  /** A PEM file with the key of that certificate. */
  | 'NATS_KEY'
  // S3 buckets
  /** The id of the access key. Without it, the credentials come from a file. */
  | 'AWS_ACCESS_KEY_ID'
  /** The secret of that key. */
  | 'AWS_SECRET_ACCESS_KEY'
  /** The token of temporary credentials. */
  | 'AWS_SESSION_TOKEN'
  /** The file with credentials; default: `~/.aws/credentials`. Renewed credentials there need no restart. */
  | 'AWS_SHARED_CREDENTIALS_FILE'
  /** The profile in that file; default: `default`. */
  | 'AWS_PROFILE'
  /** The region; default: `AWS_DEFAULT_REGION`, or `us-east-1`. */
  | 'AWS_REGION'

/** Variables of the `cipherlog` command, which often runs in the same shell as a node. */
export const othersVariables: readonly Variable[] = [
  'CIPHERLOG_PASSPHRASE',
  'CIPHERLOG_PIN',
  'CIPHERLOG_NEW_PASSPHRASE',
  'CIPHERLOG_KIT_PASSPHRASE',
  'CIPHERLOG_DIR',
  'CIPHERLOG_SECRET',
  'CIPHERLOG_SECRET_FILE',
  'CIPHERLOG_NATIVE',
  'CIPHERLOG_PORT_RANGE',
]
