/*
 * Verifies Ed25519 signatures (RFC 8032 §5.1.7, without cofactor) with tables of multiples: one of the base point B, and
 * one of the public key A. S·B − k·A then takes at most 83 additions and no doubling.
 *
 * A signature is accepted if S < L and the encoding of that point equals the bytes of R. OpenSSL has the same rule. The
 * caller checks the other parts of the rule in src/signature/signature.ts: the order of A, and that R is not the identity.
 *
 * All inputs are public, so the time and the memory accesses depend on them. Never use this code with a secret.
 */
/* One-shot digests through EVP allocate for each hash. Where these functions are gone, loading fails and OpenSSL verifies. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>

#include "ed25519-field.h"

/* Points */

/* Extended coordinates (RFC 8032 §5.1.4): the point (x/z, y/z), with t = xy/z. All four are tight, and z is not 0. */
typedef struct {
  Element x, y, z, t;
} Point;

/* A point with z = 1, prepared for additions: y + x, y − x and 2dxy. All three are loose. */
typedef struct {
  Element sum, difference, product;
} Multiple;

static const Point identity = {.y = {{1}}, .z = {{1}}};

/* d = −121665/121666 */
static Element curve_d(void) {
  return negate(multiply(element_of(121665), invert(element_of(121666))));
}

static void encode_point(uint8_t out[32], const Point *p) {
  const Element z_inverse = invert(p->z);
  encode_element(out, multiply(p->y, z_inverse));
  out[31] |= (uint8_t)(is_odd(multiply(p->x, z_inverse)) << 7);
}

/* RFC 8032 §5.1.3. Returns 0 unless the bytes are the canonical encoding of a point. */
static int decode_point(Point *p, const uint8_t in[32], Element d) {
  const Element one = element_of(1);
  const Element y = decode_element(in);
  const Element yy = square(y, 1);
  /* The divisor is never 0, because −1/d is not a square. */
  const Element xx = multiply(subtract(yy, one), invert(add(multiply(d, yy), one)));
  /* The candidate root has the exponent (p + 3)/8, which is 250 ones followed by 10. */
  Element x = append(power_250_ones(xx), 2, square(xx, 1));
  if (!are_equal(square(x, 1), xx)) {
    /* 2^((p − 1)/4) is a root of −1. Its exponent is 250 ones followed by 011. */
    const Element root_of_minus_one = append(power_250_ones(element_of(2)), 3, element_of(8));
    x = multiply(x, root_of_minus_one);
  }
  if (!are_equal(square(x, 1), xx)) return 0;
  if (is_odd(x) != in[31] >> 7) x = negate(x);
  *p = (Point){x, y, one, multiply(x, y)};
  /* Other bytes result if y ≥ p, or if x = 0 has the sign bit. */
  uint8_t canonical[32];
  encode_point(canonical, p);
  return memcmp(canonical, in, 32) == 0;
}

/* The second half of an addition, with the letters of RFC 8032 §5.1.4. a, b and c are tight, and d is twice tight. */
INLINE Point sum_of(Element a, Element b, Element c, Element d, int is_c_negated) {
  const Element e = subtract(b, a);
  const Element f = is_c_negated ? add(d, c) : subtract(d, c);
  const Element g = is_c_negated ? subtract(d, c) : add(d, c);
  const Element h = add(b, a);
  return (Point){multiply(e, f), multiply(g, h), multiply(f, g), multiply(e, h)};
}

/* p + q. The formula is complete: it holds for all points of the curve, also for equal ones and for the identity. */
static Point add_points(const Point *p, const Point *q, Element twice_d) {
  const Element a = multiply(subtract(p->y, p->x), subtract(q->y, q->x));
  const Element b = multiply(add(p->y, p->x), add(q->y, q->x));
  const Element c = multiply(multiply(p->t, q->t), twice_d);
  const Element zz = multiply(p->z, q->z);
  return sum_of(a, b, c, add(zz, zz), 0);
}

/* Adds m or −m to p, by the same formula. Negating x swaps the sum with the difference, and negates the product. */
static void add_multiple(Point *p, const Multiple *m, int is_negated) {
  const Element *difference = is_negated ? &m->sum : &m->difference;
  const Element *sum = is_negated ? &m->difference : &m->sum;
  const Element a = multiply(subtract(p->y, p->x), *difference);
  const Element b = multiply(add(p->y, p->x), *sum);
  const Element c = multiply(p->t, m->product);
  *p = sum_of(a, b, c, add(p->z, p->z), is_negated);
}

/* Scalars */

/* Little-endian words. The fifth is always 0, so that a digit can be read from any two neighbours. */
typedef struct {
  u64 word[5];
} Scalar;

/* L = 2^252 + c, where c < 2^125 is the first two words. */
static const Scalar order = {{0x5812631a5cf5d3edULL, 0x14def9dea2f79cd6ULL, 0, 1ULL << 60, 0}};

static int is_below_order(const Scalar *s) {
  for (int i = 3; i >= 0; i--) {
    if (s->word[i] != order.word[i]) return s->word[i] < order.word[i];
  }
  return 0;
}

/*
 * (r·2^32 + next) mod L, for r < L.
 *
 * Write r·2^32 + next = high·2^252 + low, with low < 2^252. Then high ≤ 2^32, and the number is congruent to
 * low − high·c. That lies between −2^157 and 2^252, so it is the remainder, or becomes the remainder when L is added once.
 */
static Scalar shift_in(Scalar r, uint32_t next) {
  const u64 high = r.word[3] >> 28;
  const u64 low[4] = {
      r.word[0] << 32 | next,
      r.word[1] << 32 | r.word[0] >> 32,
      r.word[2] << 32 | r.word[1] >> 32,
      (r.word[3] << 32 | r.word[2] >> 32) & ((1ULL << 60) - 1),
  };
  const u128 first = wide(high, order.word[0]);
  const u128 second = wide(high, order.word[1]) + (u64)(first >> 64);
  const u64 high_c[4] = {(u64)first, (u64)second, (u64)(second >> 64), 0};

  u64 borrow = 0;
  for (int i = 0; i < 4; i++) {
    const u128 difference = (u128)low[i] - high_c[i] - borrow;
    r.word[i] = (u64)difference;
    borrow = (u64)(difference >> 64) & 1;
  }
  if (borrow == 0) return r;
  /* The carry out of the last word cancels the borrow. */
  u128 carry = 0;
  for (int i = 0; i < 4; i++) {
    carry += (u128)r.word[i] + order.word[i];
    r.word[i] = (u64)carry;
    carry >>= 64;
  }
  return r;
}

/* 64 little-endian bytes modulo L. */
static Scalar reduce(const uint8_t in[64]) {
  Scalar r = {{0}};
  for (int at = 60; at >= 0; at -= 4) {
    uint32_t next;
    memcpy(&next, in + at, 4);
    r = shift_in(r, next);
  }
  return r;
}

/* Public keys */

static Point multiple_by_doubling(const Scalar *s, const Point *p, Element twice_d) {
  Point sum = identity;
  for (int bit = 252; bit >= 0; bit--) {
    sum = add_points(&sum, &sum, twice_d);
    if (s->word[bit / 64] >> (bit % 64) & 1) sum = add_points(&sum, p, twice_d);
  }
  return sum;
}

static int is_identity(const Point *p) {
  return are_equal(p->x, element_of(0)) && are_equal(p->y, p->z);
}

/* Whether the bytes are the canonical encoding of a point A that is not the identity, and for which L·A is the identity. */
static int has_prime_order(const uint8_t key[32]) {
  const Element d = curve_d();
  Point point;
  if (!decode_point(&point, key, d) || is_identity(&point)) return 0;
  const Point multiple = multiple_by_doubling(&order, &point, add(d, d));
  return is_identity(&multiple);
}

/* Tables */

/*
 * A scalar is written in signed digits of `bits` bits, one for each row. Row r of the table of P holds j·2^(bits·r)·P for
 * j from 1 to 2^(bits − 1). The rows cover at least 255 bits and a scalar is below 2^253, so the top digit has no carry.
 */
enum { BASE_BITS = 8, BASE_ROWS = 32, KEY_BITS = 5, KEY_ROWS = 51 };
_Static_assert(BASE_BITS * BASE_ROWS >= 255 && BASE_BITS * (BASE_ROWS - 1) < 256, "the digits of S fit its words");
_Static_assert(KEY_BITS * KEY_ROWS >= 255 && KEY_BITS * (KEY_ROWS - 1) < 256, "the digits of k fit its words");

typedef struct {
  Multiple multiples[BASE_ROWS << (BASE_BITS - 1)];
} BaseTable;

typedef struct {
  uint8_t key[32];
  Multiple multiples[KEY_ROWS << (KEY_BITS - 1)];
} KeyTable;

/* Points that share one inversion. They are kept on the stack, and a run holds whole rows of either table. */
enum { RUN = 128 };

/* Prepares up to RUN points. It inverts the product of all z, and takes that apart from the last point to the first. */
static void prepare_run(Multiple *multiples, const Point *points, int count, Element twice_d) {
  Element product_before[RUN];
  Element product = element_of(1);
  for (int i = 0; i < count; i++) {
    product_before[i] = product;
    product = multiply(product, points[i].z);
  }
  Element inverse = invert(product);
  for (int i = count - 1; i >= 0; i--) {
    const Element z_inverse = multiply(inverse, product_before[i]);
    inverse = multiply(inverse, points[i].z);
    const Element x = multiply(points[i].x, z_inverse);
    const Element y = multiply(points[i].y, z_inverse);
    multiples[i] = (Multiple){add(y, x), subtract(y, x), multiply(multiply(x, y), twice_d)};
  }
}

/* Returns 0, and writes nothing, unless `encoded` is the canonical encoding of a point. */
static int fill_multiples(Multiple *multiples, const uint8_t encoded[32], int bits, int rows) {
  const Element d = curve_d();
  const Element twice_d = add(d, d);
  Point unit;
  if (!decode_point(&unit, encoded, d)) return 0;

  const int width = 1 << (bits - 1);
  Point run[RUN];
  int count = 0;
  for (int row = 0; row < rows; row++) {
    Point *points = run + count;
    points[0] = unit;
    for (int j = 1; j < width; j++) points[j] = add_points(&points[j - 1], &unit, twice_d);
    /* Twice the last multiple of a row is the unit of the next row. */
    unit = add_points(&points[width - 1], &points[width - 1], twice_d);
    count += width;
    if (count == RUN || row == rows - 1) {
      prepare_run(multiples, run, count, twice_d);
      multiples += count;
      count = 0;
    }
  }
  return 1;
}
_Static_assert(RUN % (1 << (BASE_BITS - 1)) == 0 && RUN % (1 << (KEY_BITS - 1)) == 0, "a run holds whole rows");

static int fill_base_table(BaseTable *table) {
  /* y = 4/5, and x is even (RFC 8032 §5.1). */
  uint8_t base[32];
  encode_element(base, multiply(element_of(4), invert(element_of(5))));
  return fill_multiples(table->multiples, base, BASE_BITS, BASE_ROWS);
}

static int fill_key_table(KeyTable *table, const uint8_t key[32]) {
  if (!fill_multiples(table->multiples, key, KEY_BITS, KEY_ROWS)) return 0;
  memcpy(table->key, key, 32);
  return 1;
}

/* Verification */

/* The multiples to add. They are chosen before the first addition, so that the processor fetches them together. */
typedef struct {
  int count;
  const Multiple *multiple[BASE_ROWS + KEY_ROWS];
  int is_negated[BASE_ROWS + KEY_ROWS];
} Terms;

/* Appends at most one term for each row. Their sum is s·P, or −s·P. s is below L. */
static void choose_terms(Terms *terms, const Scalar *s, const Multiple *multiples, int bits, int rows, int is_negated) {
  const int width = 1 << (bits - 1);
  int carry = 0;
  for (int row = 0; row < rows; row++) {
    const int at = row * bits;
    const u128 neighbours = (u128)s->word[at / 64 + 1] << 64 | s->word[at / 64];
    const int window = (int)((u64)(neighbours >> (at % 64)) & (u64)(2 * width - 1));
    /* 0 ≤ window + carry ≤ 2·width, so −width < digit ≤ width. */
    const int unsigned_digit = window + carry;
    carry = unsigned_digit > width;
    const int digit = unsigned_digit - carry * 2 * width;
    if (digit == 0) continue;

    const Multiple *multiple = &multiples[row * width + abs(digit) - 1];
    /* A multiple lies in up to three cache lines. */
    __builtin_prefetch(multiple);
    __builtin_prefetch((const char *)multiple + sizeof *multiple / 2);
    __builtin_prefetch((const char *)multiple + sizeof *multiple - 1);
    terms->multiple[terms->count] = multiple;
    terms->is_negated[terms->count] = (digit < 0) != is_negated;
    terms->count++;
  }
}

/* The encoding of s·B − k·A, for s and k below L. */
static void combine(uint8_t out[32], const BaseTable *base, const Scalar *s, const KeyTable *key, const Scalar *k) {
  Terms terms;
  terms.count = 0;
  choose_terms(&terms, s, base->multiples, BASE_BITS, BASE_ROWS, 0);
  choose_terms(&terms, k, key->multiples, KEY_BITS, KEY_ROWS, 1);
  Point sum = identity;
  for (int i = 0; i < terms.count; i++) add_multiple(&sum, terms.multiple[i], terms.is_negated[i]);
  encode_point(out, &sum);
}

/* k = SHA-512(R ‖ A ‖ message) mod L */
static Scalar challenge(const uint8_t r[32], const uint8_t key[32], const uint8_t *message, size_t message_bytes) {
  uint8_t digest[64];
  SHA512_CTX hash;
  SHA512_Init(&hash);
  SHA512_Update(&hash, r, 32);
  SHA512_Update(&hash, key, 32);
  SHA512_Update(&hash, message, message_bytes);
  SHA512_Final(digest, &hash);
  return reduce(digest);
}

/* Whether the signature R ‖ S is valid. R is never decoded: only canonical bytes can equal an encoding. */
static int verify_signature(const BaseTable *base, const KeyTable *key, const uint8_t signature[64],
                            const uint8_t *message, size_t message_bytes) {
  Scalar s = {{0}};
  memcpy(s.word, signature + 32, 32);
  if (!is_below_order(&s)) return 0;
  const Scalar k = challenge(signature, key->key, message, message_bytes);
  uint8_t expected_r[32];
  combine(expected_r, base, &s, key, &k);
  return memcmp(expected_r, signature, 32) == 0;
}
