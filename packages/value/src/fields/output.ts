/** How the command and the page write records for other programs, as JSON and as CSV. Nothing here needs Node. */
export { csvCell, withFormulas } from './csv-cells.ts'
export {
  addedPrefix,
  csvTable,
  byField,
  expiryField,
  exportedFields,
  isAdded,
  mapLeaves,
  nameField,
  partitionField,
  positionField,
  reasonField,
  subjectField,
  tagsField,
  timeField,
  typesField,
  valueField,
  withTypes,
  type Attributes,
  type ExportedFields,
} from './exported-record.ts'
export { toExactJson, toStrictJson } from './json-text.ts'
