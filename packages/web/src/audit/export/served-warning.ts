/** An export has plaintext, and the host that serves a page chooses what that page does with it. */
import { html, nothing, type TemplateResult } from 'lit-html'

/** A node also serves the single file, so only the address tells a copy on the user's disk from a served page. */
export const servedWarning = (): TemplateResult | typeof nothing =>
  location.protocol === 'file:'
    ? nothing
    : html`<p class="served" role="note">
        <strong>This page comes from ${location.host}, which could read an export that you open here.</strong>
        A node must not see your events. Use the copy that <code>cipherlog audit page viewer.html</code> writes.
      </p>`
