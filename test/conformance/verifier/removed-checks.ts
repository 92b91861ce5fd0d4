/** Finds the checks in the source of the example verifier, and makes a copy in which any one of them can be switched off. */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import ts from 'typescript'

/** The module that the copy calls at each check. */
export interface Switches {
  /** The number of the check that is switched off. */
  removed: number | undefined
  /** The checks that have not held. Removing any other one cannot change an outcome. */
  readonly failed: Set<number>
}

const switches = `
export const state = { removed: undefined, failed: new Set() }
export function condition(id, holding, evaluate) {
  if (id === state.removed) return holding
  const value = evaluate()
  if (Boolean(value) !== holding) state.failed.add(id)
  return value
}
export function statement(id, run) {
  try {
    if (id !== state.removed) run()
  } catch (error) {
    state.failed.add(id)
    throw error
  }
}`

function operandsOf(node: ts.Expression, operator: ts.SyntaxKind): ts.Expression[] {
  if (!ts.isBinaryExpression(node) || node.operatorToken.kind !== operator) return [node]
  return [node.left, node.right].flatMap((side) => operandsOf(side, operator))
}

/**
 * A check is each `&&` operand in a call of `check` or in an `is…` or `has…` that is declared as boolean, each `||` operand that
 * leads to `return false`, each statement that only calls a verifying function, and each refusal that is thrown.
 * @returns the checks that this node makes, each with the value that lets a file pass. A statement has none.
 */
function checksIn(node: ts.Node): (readonly [check: ts.Node, holding?: boolean])[] {
  const conjuncts = (all: ts.Expression) => operandsOf(all, ts.SyntaxKind.AmpersandAmpersandToken)
  if (ts.isCallExpression(node) && /^check/.test(node.expression.getText()) && node.arguments.length === 2)
    return conjuncts(node.arguments[0]!).map((each) => [each, true])
  if (ts.isVariableDeclaration(node) && /^(?:is|has)[A-Z]/.test(node.name.getText()) && node.initializer) {
    const { initializer, type } = node
    const [declared, value] = ts.isArrowFunction(initializer)
      ? [initializer.type, initializer.body]
      : [type, initializer]
    if (declared?.getText() === 'boolean') return conjuncts(value as ts.Expression).map((each) => [each, true])
  }
  if (ts.isIfStatement(node) && node.thenStatement.getText() === 'return false')
    return operandsOf(node.expression, ts.SyntaxKind.BarBarToken).map((each) => [each, false])
  const isStep = ts.isExpressionStatement(node) && /^(?:this\.#)?(?:verify|admit)\w*\(/.test(node.getText())
  return isStep || (ts.isThrowStatement(node) && node.getText().startsWith('throw new Refusal')) ? [[node]] : []
}

/** Writes the copy and its module `switches.js` into a folder. @returns a description of each check, by its number. */
export function writeSwitchable(folder: string): string[] {
  const checks: string[] = []
  writeFileSync(join(folder, 'switches.js'), switches)
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }')
  for (const path of globSync(join(import.meta.dirname, '../../../examples/verifier/*.ts')).toSorted()) {
    const text = readFileSync(path, 'utf8')
    const source = ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true)
    const [before, after] = [[] as string[], [] as string[]]
    const visit = (node: ts.Node): void => {
      for (const [check, holding] of checksIn(node)) {
        const [start, end] = [check.getStart(), check.end]
        const { line } = source.getLineAndCharacterOfPosition(start)
        const id = checks.push(`${basename(path)}:${line + 1} ${check.getText().replaceAll(/\s+/g, ' ')}`) - 1
        const [open, close] =
          holding === undefined ? [`statement(${id}, () => {`, '})'] : [`condition(${id}, ${holding}, () => (`, '))']
        before[start] = `${before[start] ?? ''}switches.${open}`
        after[end - 1] = close + (after[end - 1] ?? '')
      }
      ts.forEachChild(node, visit)
    }
    visit(source)
    const changed = text.split('').map((unit, at) => (before[at] ?? '') + unit + (after[at] ?? ''))
    writeFileSync(join(folder, basename(path)), `import * as switches from './switches.js'\n${changed.join('')}`)
  }
  return checks
}
