/** Starts npm without a shell. On Windows, `npm` is a batch file, which only a shell can start. */

/** The program and arguments that run npm. Scripts that npm runs get its path in `npm_execpath`. */
export function npmCommand(args: readonly string[], env: NodeJS.ProcessEnv = process.env): [string, string[]] {
  // Yarn and pnpm put their own paths there.
  const { npm_execpath: path = '' } = env
  return path.endsWith('npm-cli.js') ? [process.execPath, [path, ...args]] : ['npm', [...args]]
}
