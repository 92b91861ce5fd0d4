import { expect, it } from 'vitest'
import { linesOfKeys } from './toml-lines.ts'

const file = `# listen.api = "a comment"
data_dir = "d"

peers = [
  { id = "1" },   # the list goes on
  { id = "2" },
]
text = """
data_dir = "in a text"
"""
listen = { api = "x", peers = "y" }
[log]
level = "info"
[tuning]

"tick_ms" = 5
`

it('names the line on which the statement with a key begins, as the parser reads it', () => {
  const paths = ['data_dir', 'peers', 'listen.api', 'listen.peers', 'log.level', 'tuning.tick_ms', 'join', 'text.x']
  expect(Object.fromEntries(linesOfKeys(file, paths))).toEqual({
    data_dir: 2,
    peers: 4,
    'listen.api': 11,
    'listen.peers': 11,
    'log.level': 13,
    'tuning.tick_ms': 16,
  })
  expect(linesOfKeys(file.replaceAll('\n', '\r\n'), ['log.level']).get('log.level')).toBe(13)
  expect(linesOfKeys('[[peers]]\nid = "1"\n[[peers]]\nid = "2"', ['peers']).get('peers')).toBe(1)
})
