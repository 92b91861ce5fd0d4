/**
 * The type of noble's Edwards points, for declarations that applications load. TypeScript 7 reports an error in noble's own
 * declaration, unless an application sets `skipLibCheck`.
 */
export interface CurvePoint {
  readonly x: bigint
  readonly y: bigint
  readonly X: bigint
  readonly Y: bigint
  readonly Z: bigint
  readonly T: bigint
  add(other: CurvePoint): CurvePoint
  subtract(other: CurvePoint): CurvePoint
  double(): CurvePoint
  negate(): CurvePoint
  multiply(scalar: bigint): CurvePoint
  multiplyUnsafe(scalar: bigint): CurvePoint
  clearCofactor(): CurvePoint
  precompute(windowSize?: number, isLazy?: boolean): CurvePoint
  equals(other: CurvePoint): boolean
  is0(): boolean
  isSmallOrder(): boolean
  isTorsionFree(): boolean
  assertValidity(): void
  toAffine(invertedZ?: bigint): { x: bigint; y: bigint }
  toBytes(): Uint8Array
  toHex(): string
}
