/**
 * Unicode forms of names. On most keyboards `ü` is one character (NFC), and in file names of macOS two (NFD). Names are
 * stored composed (NFC). Earlier versions stored them as they were given, so a name that is given in another form is
 * also looked up under that form.
 */
import { normalized, utf8 } from '@cipherlog/core'

/** Names have 1 to 1,024 bytes of UTF-8. The empty name belongs to commands without a name. */
export const nameBytesMax = 1024

const fits = (name: string): boolean => utf8(name).length <= nameBytesMax

/** The form in which a name is stored (NFC). A few names would then exceed the limit, and stay as they are. */
export function composed(name: string): string {
  const form = normalized(name)
  return form === name || fits(form) ? form : name
}

/** The forms under which a name may be stored: the composed form, and the form as given if that differs. */
export function readableForms(name: string): string[] {
  const form = composed(name)
  return form === name ? [name] : [form, name]
}

/** The forms that a deletion must remove, so that no older value appears under another form. */
export function storedForms(name: string): string[] {
  return [...new Set([...readableForms(name), normalized(name, 'NFD')])].filter(fits)
}
