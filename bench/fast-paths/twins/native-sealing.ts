/** As on a platform without the binary. */
export const native = undefined
