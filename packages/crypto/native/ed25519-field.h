/*
 * Arithmetic modulo p = 2^255 − 19, for ed25519-tables.h. The time depends on the values, so never use it with a secret.
 *
 * An element has five limbs, and limb i counts 2^(51·i). Limbs may exceed 51 bits, so that sums and differences need no
 * carries. Two bounds keep every operation from overflowing:
 *
 *   tight   each limb is below 2^51 + 2^13. Products, squares and decoded elements are tight.
 *   loose   each limb is below 2^54. Products, squares and the encoding take loose elements.
 *
 * A sum or difference of two tight elements is loose, even if the first of them is doubled. The fuzzer defines
 * CHECK_BOUNDS, because no sanitizer reports the overflow of an unsigned number.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#if __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "Bytes are copied into words, which needs a little-endian machine."
#endif

#ifndef INLINE
#define INLINE static inline __attribute__((always_inline))
#endif

typedef uint64_t u64;
typedef unsigned __int128 u128;

enum { LIMBS = 5, LIMB_BITS = 51 };
#define LIMB_MASK ((1ULL << LIMB_BITS) - 1)
#define TIGHT ((1ULL << 51) + (1ULL << 13))
#define LOOSE (1ULL << 54)

typedef struct {
  u64 limb[LIMBS];
} Element;

INLINE Element bounded(Element a, u64 bound) {
#ifdef CHECK_BOUNDS
  for (int i = 0; i < LIMBS; i++) {
    if (a.limb[i] >= bound) abort();
  }
#endif
  (void)bound;
  return a;
}

/* n is below 2^51. */
INLINE Element element_of(u64 n) {
  return (Element){{n, 0, 0, 0, 0}};
}

/* Both are at most twice tight, so the sum is below 2^53 + 2^15: loose. */
INLINE Element add(Element a, Element b) {
  a = bounded(a, 2 * TIGHT);
  b = bounded(b, 2 * TIGHT);
  for (int i = 0; i < LIMBS; i++) a.limb[i] += b.limb[i];
  return a;
}

/*
 * a + 4p − b. The limbs of 4p lie between 2^53 − 76 and 2^53, and b is tight, so no limb is negative. a is at most twice
 * tight, so the result is below 2^53 + 2^52 + 2^14: loose.
 */
INLINE Element subtract(Element a, Element b) {
  static const u64 four_p[LIMBS] = {4 * (LIMB_MASK - 18), 4 * LIMB_MASK, 4 * LIMB_MASK, 4 * LIMB_MASK, 4 * LIMB_MASK};
  a = bounded(a, 2 * TIGHT);
  b = bounded(b, TIGHT);
  for (int i = 0; i < LIMBS; i++) a.limb[i] += four_p[i] - b.limb[i];
  return a;
}

/*
 * The tight element with these five columns. The first four are below 77·2^108, and the last is below 5·2^108.
 *
 * A carry is thus below 78·2^57 < 2^64. The carry out of the last column counts 2^255 ≡ 19. It is below 5·2^57 + 2^13, so
 * `lowest` is below 96·2^57 < 2^64, and its own carry is below 2^13.
 */
INLINE Element carried(u128 c0, u128 c1, u128 c2, u128 c3, u128 c4) {
  c1 += (u64)(c0 >> LIMB_BITS);
  c2 += (u64)(c1 >> LIMB_BITS);
  c3 += (u64)(c2 >> LIMB_BITS);
  c4 += (u64)(c3 >> LIMB_BITS);
  const u64 lowest = ((u64)c0 & LIMB_MASK) + 19 * (u64)(c4 >> LIMB_BITS);
  Element result;
  result.limb[0] = lowest & LIMB_MASK;
  result.limb[1] = ((u64)c1 & LIMB_MASK) + (lowest >> LIMB_BITS);
  result.limb[2] = (u64)c2 & LIMB_MASK;
  result.limb[3] = (u64)c3 & LIMB_MASK;
  result.limb[4] = (u64)c4 & LIMB_MASK;
  return bounded(result, TIGHT);
}

INLINE u128 wide(u64 a, u64 b) {
  return (u128)a * b;
}

/*
 * Loose limbs give products below 2^108. Those that count 2^255 or more wrap around with the factor 19, and 19 times a
 * limb is below 2^59. Column 0 is the largest with 1 + 4·19 = 77 such products, and column 4 has 5.
 */
INLINE Element multiply(Element f, Element g) {
  f = bounded(f, LOOSE);
  g = bounded(g, LOOSE);
  const u64 *a = f.limb;
  const u64 *b = g.limb;
  const u64 b19[LIMBS] = {0, 19 * b[1], 19 * b[2], 19 * b[3], 19 * b[4]};
  return carried(
      wide(a[0], b[0]) + wide(a[1], b19[4]) + wide(a[2], b19[3]) + wide(a[3], b19[2]) + wide(a[4], b19[1]),
      wide(a[0], b[1]) + wide(a[1], b[0]) + wide(a[2], b19[4]) + wide(a[3], b19[3]) + wide(a[4], b19[2]),
      wide(a[0], b[2]) + wide(a[1], b[1]) + wide(a[2], b[0]) + wide(a[3], b19[4]) + wide(a[4], b19[3]),
      wide(a[0], b[3]) + wide(a[1], b[2]) + wide(a[2], b[1]) + wide(a[3], b[0]) + wide(a[4], b19[4]),
      wide(a[0], b[4]) + wide(a[1], b[3]) + wide(a[2], b[2]) + wide(a[3], b[1]) + wide(a[4], b[0]));
}

/* f^(2^times). The columns are those of multiply(f, f) with equal products joined, so the same bounds hold. */
static Element square(Element f, int times) {
  for (int i = 0; i < times; i++) {
    f = bounded(f, LOOSE);
    const u64 *a = f.limb;
    f = carried(wide(a[0], a[0]) + wide(2 * a[1], 19 * a[4]) + wide(2 * a[2], 19 * a[3]),
                wide(2 * a[0], a[1]) + wide(2 * a[2], 19 * a[4]) + wide(a[3], 19 * a[3]),
                wide(2 * a[0], a[2]) + wide(a[1], a[1]) + wide(2 * a[3], 19 * a[4]),
                wide(2 * a[0], a[3]) + wide(2 * a[1], a[2]) + wide(a[4], 19 * a[4]),
                wide(2 * a[0], a[4]) + wide(2 * a[1], a[3]) + wide(a[2], a[2]));
  }
  return f;
}

/* The same element with tight limbs. */
static Element tightened(Element a) {
  a = bounded(a, LOOSE);
  return carried(a.limb[0], a.limb[1], a.limb[2], a.limb[3], a.limb[4]);
}

/* a is tight, and so is the result. */
static Element negate(Element a) {
  return tightened(subtract(element_of(0), a));
}

/* high^(2^bits) · low. For two powers of one element, this appends the exponent of `low` to that of `high`. */
static Element append(Element high, int bits, Element low) {
  return multiply(square(high, bits), low);
}

/* z^(2^250 − 1). The exponent of `onesN` is N ones in binary. */
static Element power_250_ones(Element z) {
  const Element ones2 = append(z, 1, z);
  const Element ones4 = append(ones2, 2, ones2);
  const Element ones5 = append(ones4, 1, z);
  const Element ones10 = append(ones5, 5, ones5);
  const Element ones20 = append(ones10, 10, ones10);
  const Element ones40 = append(ones20, 20, ones20);
  const Element ones50 = append(ones40, 10, ones10);
  const Element ones100 = append(ones50, 50, ones50);
  const Element ones200 = append(ones100, 100, ones100);
  return append(ones200, 50, ones50);
}

/* z^(p − 2). In binary, p − 2 is 250 ones followed by 01, 01 and 1. */
static Element invert(Element z) {
  Element power = power_250_ones(z);
  power = append(power, 2, z);
  power = append(power, 2, z);
  return append(power, 1, z);
}

/* The canonical encoding: the value below p, in 32 little-endian bytes. */
static void encode_element(uint8_t out[32], Element a) {
  /* A tight element is below 2p. So p must be subtracted once if a + 19 reaches 2^255, and otherwise not at all. */
  a = tightened(a);
  u64 reaches_p = 19;
  for (int i = 0; i < LIMBS; i++) reaches_p = (a.limb[i] + reaches_p) >> LIMB_BITS;
  /* Adding 19 and dropping the last carry subtracts p. */
  u64 carry = 19 * reaches_p;
  for (int i = 0; i < LIMBS; i++) {
    carry += a.limb[i];
    a.limb[i] = carry & LIMB_MASK;
    carry >>= LIMB_BITS;
  }
  const u64 words[4] = {
      a.limb[0] | a.limb[1] << 51,
      a.limb[1] >> 13 | a.limb[2] << 38,
      a.limb[2] >> 26 | a.limb[3] << 25,
      a.limb[3] >> 39 | a.limb[4] << 12,
  };
  memcpy(out, words, 32);
}

/* The lower 255 bits of 32 little-endian bytes. */
static Element decode_element(const uint8_t in[32]) {
  u64 words[4];
  memcpy(words, in, 32);
  return (Element){{
      words[0] & LIMB_MASK,
      (words[0] >> 51 | words[1] << 13) & LIMB_MASK,
      (words[1] >> 38 | words[2] << 26) & LIMB_MASK,
      (words[2] >> 25 | words[3] << 39) & LIMB_MASK,
      (words[3] >> 12) & LIMB_MASK,
  }};
}

static int are_equal(Element a, Element b) {
  uint8_t a_bytes[32];
  uint8_t b_bytes[32];
  encode_element(a_bytes, a);
  encode_element(b_bytes, b);
  return memcmp(a_bytes, b_bytes, 32) == 0;
}

static int is_odd(Element a) {
  uint8_t bytes[32];
  encode_element(bytes, a);
  return bytes[0] & 1;
}
