/** A ledger cannot take a leaf back. So the rescue begins again, with one log or one copy ending earlier, or without a base. */
export class Restart extends Error {
  /** `because` is set if leaves are lost that may have been acknowledged. */
  readonly cut: { readonly origin: string; readonly size: number; readonly because?: string | undefined } | undefined

  constructor(cut?: Restart['cut']) {
    super('The rescue begins again.')
    this.cut = cut
  }
}
