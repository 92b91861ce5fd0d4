/** What the page that saves a report, and the audits that read it, must agree on. */

export const reportBytesMax = 16_777_216

/** In the HTML of a report, its JSON follows this tag. */
export const reportScriptStart = '<script type="application/json" id="report">'
