/**
 * A TypeDoc plugin for types that are derived from a codec or a constant, such as `type Grant = TypeOf<typeof grant>`.
 * Their declarations tell a reader nothing, so the reference shows their fields and links to the page of the format.
 */
import { basename } from 'node:path'
import {
  Comment,
  CommentTag,
  Converter,
  TypeScript as ts,
  type Application,
  type Context,
  type DeclarationReflection,
} from 'typedoc'

export function load(app: Application): void {
  app.converter.on(Converter.EVENT_BEGIN, nameCodecTypes)
  // Late, because other listeners may replace the comment.
  app.converter.on(Converter.EVENT_CREATE_DECLARATION, showFields, -1e9)
  app.converter.on(Converter.EVENT_RESOLVE, (_, { comment }) => comment?.removeTags('@inlineType'))
}

const isFormatType = (node: ts.TypeAliasDeclaration): boolean =>
  node.getSourceFile().fileName.includes('/packages/format/src/') && node.type.getText().startsWith('TypeOf<')

/** The compiler forgets the alias of an inferred type. Without it, each signature would repeat all fields. */
function nameCodecTypes(context: Context): void {
  context.inlineType.add('Simplify')
  for (const program of context.programs) {
    const checker = program.getTypeChecker()
    const aliases = program.getSourceFiles().flatMap(({ statements }) => statements.filter(ts.isTypeAliasDeclaration))
    for (const { name } of aliases.filter(isFormatType)) {
      const symbol = checker.getSymbolAtLocation(name)!
      const type = checker.getDeclaredTypeOfSymbol(symbol)
      if (type.aliasSymbol !== undefined) Object.assign(type, { aliasSymbol: symbol, aliasTypeArguments: undefined })
    }
  }
}

function showFields(context: Context, reflection: DeclarationReflection): void {
  const node = context.getSymbolFromReflection(reflection)?.declarations?.find(ts.isTypeAliasDeclaration)
  if (node === undefined || !/\btypeof\b/.test(node.type.getText())) return
  const comment = (reflection.comment ??= new Comment())
  comment.modifierTags.add('@useDeclaredType')
  comment.blockTags.push(new CommentTag('@inlineType', [{ kind: 'text', text: node.name.text }]))
  if (!isFormatType(node)) return
  const format = basename(node.getSourceFile().fileName, '.ts')
  comment.summary.push({
    kind: 'text',
    text: `\n\nThe format [${format}](../formats/${format}.md) explains the fields.`,
  })
}
