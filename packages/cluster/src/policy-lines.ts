/**
 * Reads the keys of logs and witnesses from C2SP's tlog-policy files (https://c2sp.org/tlog-policy). `cipherlog audit
 * policy` prints those of a log, and `cipherlog witness init` that of a witness.
 */
import { CipherlogError } from '@cipherlog/core'
import { cosignatureKeyType, ed25519KeyType, parseVkey, type VerifierKey } from '@cipherlog/merkle/verify'

export interface PolicyWitness {
  /** In the file. */
  readonly name: string
  readonly vkey: string
  readonly url: string | undefined
}

export interface PolicyLines {
  readonly logs: readonly VerifierKey[]
  readonly witnesses: readonly PolicyWitness[]
  /** By name: how many must sign, and which. */
  readonly groups: ReadonlyMap<string, { readonly required: number; readonly members: readonly string[] }>
  /** Names of witnesses or groups. A policy has one, and several in one file are for several logs. */
  readonly quorums: readonly string[]
}

/** @throws CipherlogError `ERR_FILE` with the line. */
export function parsePolicyLines(text: string, file: string): PolicyLines {
  const logs: VerifierKey[] = []
  const witnesses: PolicyWitness[] = []
  const groups = new Map<string, { readonly required: number; readonly members: readonly string[] }>()
  const quorums: string[] = []
  for (const [i, line] of text.split(/\r?\n/).entries()) {
    const bad = (what: string, cause?: unknown): CipherlogError =>
      new CipherlogError('ERR_FILE', `${file}:${i + 1}: ${what}`, { cause })
    const keyOf = (vkey: string, type: number): VerifierKey => {
      try {
        const key = parseVkey(vkey)
        if (key.type === type) return key
      } catch (cause) {
        if (!(cause instanceof CipherlogError)) throw cause
        throw bad(cause.message, cause)
      }
      throw bad('The key is of another kind: logs have type 01, witnesses type 04.')
    }
    const [word = '', name = '', ...rest] = line.trim().split(/[ \t]+/)
    if (word === '' || word.startsWith('#')) continue
    if (word === 'log') logs.push(keyOf(name, ed25519KeyType))
    else if (word === 'witness') {
      const [vkey = '', url] = rest
      keyOf(vkey, cosignatureKeyType)
      witnesses.push({ name, vkey, url })
    } else if (word === 'group') {
      const [threshold = '', ...members] = rest
      const required = threshold === 'any' ? 1 : threshold === 'all' ? members.length : Number(threshold)
      if (!(required >= 1 && required <= members.length)) throw bad('A group has a number, `any` or `all`, and names.')
      groups.set(name, { required, members })
    } else if (word === 'quorum' && name !== '') quorums.push(name)
    else throw bad(`${JSON.stringify(word)} is not a keyword of a tlog-policy; see c2sp.org/tlog-policy.`)
  }
  return { logs, witnesses, groups, quorums }
}
