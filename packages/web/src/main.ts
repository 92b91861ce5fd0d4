/**
 * The page that every node serves. It shows a cluster and audits trails. It trusts no server: everything that it calls
 * verified was verified in the browser.
 */
import { Shell } from './shell/shell.ts'

new Shell().start()
