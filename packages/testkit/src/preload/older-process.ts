/** Converts a node process into older software. Loaded with `--import`, also by every worker. */
import { registerHooks } from 'node:module'
import { withOlderRules } from './older-software.ts'

registerHooks({ load: (url, context, nextLoad) => withOlderRules(url, nextLoad(url, context)) })
