/** How imports and SQL views find a field, and read its number or time. Nothing here needs Node or SQLite. */
export { FieldFinder, isFields, nameAmong } from './field-finder.ts'
export { decimalText, isShortenedBySpreadsheet, readBoolean, readDecimal, readDouble, readInteger } from './numbers.ts'
export { readTime, type WrittenTime } from './times.ts'
