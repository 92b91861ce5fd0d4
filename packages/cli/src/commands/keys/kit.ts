/** `cipherlog kit`: creates and checks a recovery kit, and makes a cluster directory from kits. */
import { join } from 'node:path'
import { readProfile } from '@cipherlog/client/profile'
import { exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { readText, readTrustPolicy, requireWritable } from '@cipherlog/common/files'
import { shown } from '@cipherlog/common/shown-path'
import { toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import type { RecoveryKit } from '@cipherlog/format/recovery-kit'
import type { KitGap } from '@cipherlog/operator/kit'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { changeAccess, withAnonymousClient } from '../../session/session.ts'
import { readPassphrase } from '../../terminal/passphrase.ts'

interface KitOptions {
  readonly kitPassphraseFile?: string
  readonly identity?: string
  readonly force?: boolean
}

const passphraseHelp = 'read the passphrase of the kit from this file; default: $CIPHERLOG_KIT_PASSPHRASE, or a prompt'

const aboutCreating = `
The kit is a spare reader of every keyset, with a copy of your operator key and
the trust policy. Later keysets and key versions include it, so the file stays
valid offline. Their secrets are then on the log, encrypted to each reader, and
\`keys destroy\` cannot destroy them.

If several operators must sign, each of them creates a kit. Run the command again
with the same file to finish an interrupted call, or to bring the kit up to date.
That also removes the secrets of destroyed key versions from the file.

A kit cannot open a keyset that has no room for another reader, such as one of
bfv-8192, so keep a reader's keyring too. If your operator key is in a token, keep
the token. Without it, remove \`token\` from a recovered cipherlog.toml to read.
`

export function addKit(program: CliCommand): void {
  const kit = program.command('kit').description('keep a file offline that survives the loss of every machine')
  kit
    .command('create')
    .description('write a recovery kit, or bring one up to date')
    .argument('<file>', 'the file of the kit')
    .option('--identity <file>', 'include the age identity that decrypts your backups')
    .option('--kit-passphrase-file <file>', passphraseHelp)
    .option('--force', 'write the kit even if it would hold the keys of several operators')
    .addHelpText('after', aboutCreating)
    .handle(create)
  kit
    .command('check')
    .description('try a recovery kit against the log; the exit code is 1 if it is out of date')
    .argument('<file>', 'the file of the kit')
    .option('--kit-passphrase-file <file>', passphraseHelp)
    .onClosedPipe('finish')
    .handle(check)
  kit
    .command('recover')
    .description('make a new cluster directory from recovery kits, in which `restore` works')
    .argument('<files...>', 'the kits of as many operators as must sign')
    .option('--kit-passphrase-file <file>', `${passphraseHelp}; repeat it for each kit`, collect, [])
    .handle(recover)
}

const collect = (file: string, before: readonly string[]): string[] => [...before, file]

function kitPassphrase(context: Context, kit: string, file: string | undefined, confirm = false): Promise<string> {
  return readPassphrase(
    { ...context, file, option: '--kit-passphrase-file', variable: 'CIPHERLOG_KIT_PASSPHRASE', what: 'The kit' },
    { confirm, question: `${confirm ? 'New passphrase for' : 'Passphrase of'} ${kit}: ` },
  )
}

async function create(context: Context, file: string, options: KitOptions): Promise<void> {
  const { identity, kitPassphraseFile, force = false } = options
  const profile = await readProfile(context.directory)
  const { openKit, requireCluster, writeKit } = await import('@cipherlog/recovery/kit/kit-file')
  const { Keyring } = await import('@cipherlog/client')
  const { isExternalKey } = await import('@cipherlog/crypto/signature')
  const isNew = !(await exists(file))
  if (isNew) await requireWritable(file)
  const given = identity === undefined ? [] : await identitiesIn(identity)
  await context.passphrase()
  const text = await kitPassphrase(context, file, kitPassphraseFile, isNew)
  const { kit: earlier, passphrase = text, warning } = isNew ? {} : await openKit(file, text)
  if (warning !== undefined) context.output.warn(warning)
  const identities = [...new Set([...(earlier?.identities ?? []), ...given])]
  const { client, gaps, threshold } = await changeAccess(context, async (operator, log) => {
    const { cluster, trustPolicy, view } = log
    if (earlier !== undefined) requireCluster(earlier, file, cluster)
    const save = (keyring: Uint8Array): Promise<void> => {
      const isInToken = keys.operators(cluster).some(({ secretKey }) => isExternalKey(secretKey))
      const token = profile.token ?? context.env['CIPHERLOG_TOKEN'] ?? earlier?.token
      return writeKit(file, passphrase, {
        version: 1,
        endpoints: [...profile.endpoints],
        trustPolicy,
        keyring,
        genesis: view.current.registry.signedGenesis,
        identities: identities.length === 0 ? undefined : identities,
        token: isInToken ? token : undefined,
      })
    }
    const keys =
      earlier === undefined ? new Keyring([], { label: 'kit', save }) : Keyring.fromBytes(earlier.keyring, save)
    const added = await operator.addRecoveryKit(keys, { force })
    if (context.requestFile !== undefined)
      context.output.warn(`${file} is no valid kit until the request is submitted.`)
    return { ...added, threshold: view.current.registry.operators.threshold }
  })
  context.output.note(
    `Keep ${file} offline, and its passphrase in another place: together they open all data. New key versions are shared on the log from now on, so older copies of keyrings keep working, and \`cipherlog keys destroy\` cannot destroy those versions.`,
  )
  context.output.note('Make a new backup now. After a restore from an older one, the kit reads but cannot rotate keys.')
  if (threshold > 1) context.output.note(`${threshold} operators must sign a restore, so as many need a kit.`)
  report(context, { file, client, gaps }, `Wrote the recovery kit ${file}.`)
}

async function identitiesIn(file: string): Promise<string[]> {
  const { decrypterWith } = await import('@cipherlog/recovery/backup/age-keys')
  await decrypterWith(file)
  return (await readText(file)).split(/\s+/).filter((word) => word.startsWith('AGE-SECRET-KEY-'))
}

async function check(context: Context, file: string, { kitPassphraseFile }: KitOptions): Promise<void> {
  const trustPolicy = await readTrustPolicy((await readProfile(context.directory)).trustPolicyFile)
  const { openKit, requireCluster } = await import('@cipherlog/recovery/kit/kit-file')
  const { checkKit } = await import('@cipherlog/recovery/kit/check-kit')
  const { kit, warning } = await openKit(file, await kitPassphrase(context, file, kitPassphraseFile))
  if (warning !== undefined) context.output.warn(warning)
  requireCluster(kit, file, trustPolicy.cluster)
  const { client, gaps } = await checkKit(kit, trustPolicy, (use) => withAnonymousClient(context, use))
  const isOutOfDate = gaps.some((gap) => gap.isOutOfDate)
  report(context, { file, client, gaps }, `The recovery kit ${file} is ${isOutOfDate ? 'out of date' : 'up to date'}.`)
}

/** @throws CommandEnded with the exit code 1 if the kit lacks something that it could hold. */
function report(
  { output }: Context,
  result: { readonly file: string; readonly client: Uint8Array; readonly gaps: readonly KitGap[] },
  headline: string,
): void {
  output.result(result, [headline, ...result.gaps.map(({ message }) => sentence(message))].join('\n'))
  if (!result.gaps.some(({ isOutOfDate }) => isOutOfDate)) return
  output.note(`Have an operator whose keyring holds what is missing run \`cipherlog kit create ${result.file}\`.`)
  throw new CommandEnded(exitCodes.refused)
}

const sentence = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`

async function recover(
  context: Context,
  files: readonly string[],
  { kitPassphraseFile: passphraseFiles }: { readonly kitPassphraseFile: readonly string[] },
): Promise<void> {
  const { directory, output } = context

  if (passphraseFiles.length > 1 && passphraseFiles.length !== files.length) {
    throw new UsageError('Give --kit-passphrase-file once, or once for each kit.')
  }
  const { identityFile, readKit, recoverDirectory, requireCluster } = await import('@cipherlog/recovery/kit/kit-file')
  const { requireEmpty } = await import('@cipherlog/cluster/create-cluster')
  await requireEmpty(directory)
  const kits: RecoveryKit[] = []
  // A pipe can be read only once.
  const common = passphraseFiles.length === 1 ? await kitPassphrase(context, '', passphraseFiles[0]) : undefined
  for (const [i, file] of files.entries()) {
    kits.push(await readKit(file, common ?? (await kitPassphrase(context, file, passphraseFiles[i]))))
    requireCluster(kits[i]!, file, kits[0]!.trustPolicy.cluster)
  }
  const { hasIdentity, ...made } = await recoverDirectory(directory, kits, await context.passphrase(true))
  const identity = hasIdentity ? join(directory, identityFile) : undefined
  output.result(
    { directory, ...made, identity },
    `Made ${shown(directory)} for the cluster ${made.name}. Its client is ${toHex(made.client)}.`,
  )
  const decrypt = identity === undefined ? '' : ` --identity ${shown(identity)}`
  output.note(
    `If the nodes are lost too, run \`cipherlog restore BACKUP${decrypt}\`. Then follow "Every machine is lost" in docs/operating/disasters.md.`,
  )
  if (kits.length > 1 && made.operatorKeys > 1) {
    output.note('This keyring holds the keys of several operators. Replace those keys afterwards.')
  }
}
