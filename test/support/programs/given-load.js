// Loaded with --import: once the file that GIVEN_LOAD_FILE names exists, a node reports the load of each group as it is
// written there, in processor cores, instead of the load that it measures.
import { existsSync, readFileSync } from 'node:fs'
import { NodeLoad } from '../../../packages/server/src/pipeline/placement/node-load.ts'

const file = process.env.GIVEN_LOAD_FILE
const measure = Reflect.get(NodeLoad.prototype, 'measure')

NodeLoad.prototype.measure = function (windowMs) {
  if (!existsSync(file)) return measure.call(this, windowMs)
  const loads = JSON.parse(readFileSync(file, 'utf8'))
  // A report asks for each group of its node before it reads the total.
  const given = {
    all: 0,
    ofGroup(group) {
      const load = loads[group] ?? 0
      given.all += load
      return load
    },
  }
  return given
}
