/** Finds the blocks of code that the README and the page on installing mark for tests. */

/** The block between `<!-- name -->` and `<!-- /name -->`. */
export function markedBlock(page: string, name: string): string {
  return new RegExp(`<!-- ${name} -->\n\`\`\`(?:sh|ts)\n([^]*?)\`\`\`\n<!-- /${name} -->`).exec(page)![1]!
}
