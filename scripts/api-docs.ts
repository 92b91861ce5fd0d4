/**
 * Writes docs/reference/api, the reference of what applications import, with TypeDoc.
 * Usage: `node scripts/api-docs.ts [FOLDER]`
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  Application,
  Comment,
  Converter,
  ReflectionKind,
  TSConfigReader,
  type Context,
  type DeclarationReflection,
  type TypeDocOptions,
} from 'typedoc'
import type { PluginOptions } from 'typedoc-plugin-markdown'
import { load as codecTypes } from './api-docs/codec-types.ts'
import { load as publicSurface } from './api-docs/public-surface.ts'
import { publicEntries, root } from './pack/entries.ts'

const out = process.argv[2] ?? join(root, 'docs/reference/api')
/** The import of each entry, by the path of its source. */
const entries = new Map(publicEntries.map(({ name, source }) => [join(root, source), `cipherlog${name.slice(1)}`]))

const options: TypeDocOptions & PluginOptions & { placeInternalsInOwningModule: boolean } = {
  entryPoints: [...entries.keys()],
  tsconfig: join(root, 'tsconfig.json'),
  plugin: ['typedoc-plugin-markdown', 'typedoc-plugin-missing-exports', codecTypes, publicSurface],
  out,
  name: 'API reference',
  readme: 'none',
  highlightLanguages: [],
  logLevel: 'Error',
  // `npm run typecheck` does that much faster.
  skipErrorChecking: true,
  // Line numbers would change the pages with every edit.
  disableSources: true,
  excludeExternals: true,
  excludeProtected: true,
  placeInternalsInOwningModule: true,
  sort: ['source-order'],
  groupOrder: [
    'Classes',
    'Functions',
    'Variables',
    'Interfaces',
    'Type Aliases',
    'Constructors',
    'Properties',
    'Methods',
    '*',
  ],
  router: 'module',
  flattenOutputFiles: true,
  hidePageHeader: true,
  useCodeBlocks: true,
  expandObjects: true,
  expandParameters: true,
  parametersFormat: 'table',
  interfacePropertiesFormat: 'table',
  classPropertiesFormat: 'table',
  typeAliasPropertiesFormat: 'table',
  typeDeclarationFormat: 'table',
  propertyMembersFormat: 'table',
  tableColumnSettings: { hideInherited: true, hideModifiers: true, hideOverrides: true, hideDefaults: true },
}

const app = await Application.bootstrapWithPlugins(options, [new TSConfigReader()])
// The tsconfig.json includes all tests, which would only cost time.
app.options.setCompilerOptions([...entries.keys()], app.options.getCompilerOptions(app.logger), undefined)
app.converter.on(Converter.EVENT_CREATE_DECLARATION, introduceEntry)
await app.generateOutputs((await app.convert())!)
if (app.logger.hasErrors()) throw new Error('TypeDoc has reported errors.')
writeFileSync(join(out, 'README.md'), indexPage())

/** Names a page by its import, and begins it with the comment at the top of the entry's source. */
function introduceEntry(context: Context, reflection: DeclarationReflection): void {
  const symbol = context.getSymbolFromReflection(reflection)
  if (symbol === undefined) return
  if (reflection.kindOf(ReflectionKind.Module)) {
    const source = symbol.valueDeclaration!.getSourceFile().fileName
    reflection.name = entries.get(source)!
    reflection.comment = new Comment([{ kind: 'text', text: introductionOf(source) }])
  } else if (reflection.parent!.kindOf(ReflectionKind.Module)) {
    // TypeDoc would attach that comment to the names of the first export statement.
    reflection.comment = context.getComment(symbol, reflection.kind)
  }
}

function introductionOf(source: string): string {
  const [, comment] = /^\/\*\*(.*?)\*\//s.exec(readFileSync(source, 'utf8'))!
  return comment!.replaceAll(/^ \* ?/gm, '').trim()
}

function indexPage(): string {
  const rows = [...entries].map(([source, specifier]) => {
    const [sentence] = /^.*?\.(?=\s|$)/s.exec(introductionOf(source))!
    return `| [${specifier}](${specifier.replace('/', '.')}.md) | ${sentence.replaceAll(/\s+/g, ' ')} |`
  })
  return `# API reference

The exports of the package \`cipherlog\`, with one page for each import. Start with the class
[Cipherlog](cipherlog.md#cipherlog-1). Error codes and verdicts are in [Errors](../../ERRORS.md), and the numbers of
suites in [Protocol](../protocol.md#suites-and-namespaces).

| import | contents |
| --- | --- |
${rows.join('\n')}

\`npm run api-docs\` generates these pages from the sources.
`
}
