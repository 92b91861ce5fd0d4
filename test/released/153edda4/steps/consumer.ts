/** A consumer that runs until it is killed, or until SIGTERM. Arguments: the folder of the cluster, and its name. */
import { standBy } from '../program/application.ts'
import { all, Folder } from '../program/kit.ts'

const [folder, name] = process.argv.slice(2) as [string, string]
const stop = new AbortController()
process.once('SIGTERM', () => stop.abort())
await new Folder(folder).use((log) => all(standBy(log, name, stop.signal)))
