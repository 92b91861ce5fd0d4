/** The options of commands that read records from a file. */
import { Option } from 'commander'
import { oneOf } from '../arguments/arguments.ts'
import { parseSeparator } from './csv-separator.ts'
import { sourceFormats } from './source-values.ts'

export function formatOption(): Option {
  return new Option('--format <format>', `${sourceFormats.join(', ')}; default: detected from the file`).argParser(
    (text) => oneOf(text, sourceFormats, 'format'),
  )
}

export function separatorOption(): Option {
  return new Option(
    '--separator <character>',
    "csv: the field separator, such as ';' or tab; default: detected from the file",
  ).argParser(parseSeparator)
}
