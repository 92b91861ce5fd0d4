/**
 * Times that mean one moment on every machine: RFC 3339, with a zone. `Date.parse` also takes local times, day and month
 * in American order, and 30 February.
 */
const form = /^(\d{4})-(\d\d)-(\d\d)[Tt ](\d\d):(\d\d)(?::(\d\d)(\.\d{1,9})?)?\s?(?:([Zz])|([+-])(\d\d):?(\d\d))$/

/** @returns the time as RFC 3339 writes it, such as `2026-11-02T08:07:11Z`; undefined if `text` names no moment. */
export function utcTime(text: string): string | undefined {
  const match = form.exec(text)
  if (match === null) return undefined
  const [, year, month, day, hour, minute, second = '00', fraction = '', utc, sign, offsetHour, offsetMinute] = match
  const local = `${year}-${month}-${day}T${hour}:${minute}:${second}`
  const date = new Date(`${local}Z`)
  // A day that does not exist parses as a different day, or not at all.
  if (Number.isNaN(date.getTime()) || date.toISOString().slice(0, 19) !== local) return undefined
  if (utc !== undefined) return `${local}${fraction}Z`
  if (Number(offsetHour) > 23 || Number(offsetMinute) > 59) return undefined
  return `${local}${fraction}${sign}${offsetHour}:${offsetMinute}`
}
