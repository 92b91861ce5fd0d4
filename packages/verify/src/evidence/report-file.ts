/** Definitions that are shared by the page, which saves a report, and the audits, which read it. */

export const reportBytesMax = 16_777_216

/** In the HTML of a report, its JSON follows this tag. */
export const reportScriptStart = '<script type="application/json" id="report">'
