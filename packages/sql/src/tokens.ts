/** Divides SQL as SQLite does (sqlite.org/tokenreq.html). */

export interface Token {
  readonly text: string
  readonly start: number
}

const pattern = new RegExp(
  [
    // A byte order mark, or a comment.
    /(\ufeff|--[^\n]*|\/\*.*?(?:\*\/|$))/,
    // Bytes, a text, or a quoted name.
    /[xX]'[^']*'?|(?:'[^']*'?)+|(?:"[^"]*"?)+|(?:`[^`]*`?)+|\[[^\]]*\]?/,
    // A parameter, a number, or a word.
    /\?\d*|(?:\d[\d_]*\.?|\.\d)[\d_]*(?:[eE][+-]\d)?\w*|[\w$\x80-\uffff]+/,
    // An operator, or any other character.
    /->>?|[<>=!]=|<[<>]|>>|\|\||[^ \t\n\v\f\r]/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gs',
)

/** Leaves out comments. */
export function tokensOf(sql: string): Token[] {
  const tokens: Token[] = []
  pattern.lastIndex = 0
  // `matchAll` would copy the pattern for each call.
  for (let found; (found = pattern.exec(sql)) !== null;)
    if (found[1] === undefined) tokens.push({ text: found[0], start: found.index })
  return tokens
}

/** The content of a text or a quoted name. Other tokens stay as they are. */
export function unquoted(token: string): string {
  const mark = token.charAt(0)
  if (mark === '[') return token.slice(1, -1)
  return /['"`]/.test(mark) ? token.slice(1, -1).replaceAll(mark + mark, mark) : token
}
