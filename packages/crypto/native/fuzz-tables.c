/*
 * Fuzzes ed25519-tables.h: `fuzz-tables SEED KEYS`. test/promises/packages/crypto/fuzz.test.ts builds it with AddressSanitizer and
 * UndefinedBehaviorSanitizer, and runs it. It aborts at the first difference.
 *
 * Verdicts are compared with those of OpenSSL. Random signatures almost never reach a rare carry or digit, so each layer
 * is also given extreme values directly, and compared with OpenSSL's big numbers or with doubling and adding.
 */
#define CHECK_BOUNDS
/* Forced inlining would multiply the time that the sanitizers take to compile. */
#define INLINE static
#include "ed25519-tables.h"

#include <openssl/bn.h>
#include <openssl/evp.h>
#include <stdio.h>

#define CHECK(condition) ((condition) ? (void)0 : fail(__LINE__, #condition))

static void fail(int line, const char *condition) {
  fprintf(stderr, "fuzz-tables.c:%d: %s\n", line, condition);
  abort();
}

static BN_CTX *numbers;
static BIGNUM *prime;
static BIGNUM *group_order;
static BaseTable *base_table;
static unsigned long accepted;
static unsigned long refused;

/* Inputs */

static u64 seed;

/* SHA-256 of the seed and a counter, eight bytes at a time. */
static u64 draw(void) {
  static u64 block[4];
  static u64 counter;
  if (counter % 4 == 0) {
    const u64 input[2] = {seed, counter};
    SHA256_CTX hash;
    SHA256_Init(&hash);
    SHA256_Update(&hash, input, sizeof input);
    SHA256_Final((uint8_t *)block, &hash);
  }
  return block[counter++ % 4];
}

static void draw_bytes(uint8_t *out, size_t length) {
  for (size_t i = 0; i < length; i += 8) {
    const u64 word = draw();
    memcpy(out + i, &word, length - i < 8 ? length - i : 8);
  }
}

/* Long runs of zeros and of ones, which make long carries. */
static void draw_runs(uint8_t *out, size_t length) {
  draw_bytes(out, length);
  for (u64 runs = draw() % 4; runs > 0; runs--) {
    const size_t start = draw() % length;
    const size_t bytes = 1 + draw() % (length - start);
    memset(out + start, draw() % 2 ? 0xff : 0, bytes);
  }
}

/* Limbs below `bound`: near it, near 0, near the limbs of p, or anywhere. Often all are of one kind. */
static Element draw_element(u64 bound) {
  const int are_alike = draw() % 2;
  u64 kind = draw() % 4;
  Element a;
  for (int i = 0; i < LIMBS; i++) {
    const u64 near = i == 0 ? draw() % 40 : draw() % 8 / 7;
    const u64 kinds[4] = {bound - 1 - near, near, LIMB_MASK - near, draw() % bound};
    a.limb[i] = kinds[kind];
    if (!are_alike) kind = draw() % 4;
  }
  return a;
}

/* A scalar below L: just below it, or with digits at which the sign changes and carries begin. */
static Scalar draw_scalar(int bits) {
  Scalar s = order;
  if (draw() % 8 == 0) {
    s.word[0] -= 1 + draw() % 40;
    return s;
  }
  const u64 half = 1ULL << (bits - 1);
  const u64 digits[6] = {0, 1, half - 1, half, half + 1, 2 * half - 1};
  const int are_alike = draw() % 2;
  u64 digit = digits[draw() % 6];
  memset(&s, 0, sizeof s);
  for (int bit = 0; bit < 252; bit++) {
    if (bit % bits == 0 && !are_alike) digit = digits[draw() % 6];
    s.word[bit / 64] |= (digit >> (bit % bits) & 1) << (bit % 64);
  }
  return s;
}

/* The layers. Big numbers live until the end of the key's round. */

static BIGNUM *number_of_bytes(const void *bytes, int length) {
  return BN_lebin2bn(bytes, length, BN_CTX_get(numbers));
}

static BIGNUM *number_of(Element a) {
  BIGNUM *n = BN_CTX_get(numbers);
  for (int i = LIMBS - 1; i >= 0; i--) CHECK(BN_lshift(n, n, LIMB_BITS) && BN_add_word(n, a.limb[i]));
  return n;
}

static int is_element(Element a, const BIGNUM *expected) {
  uint8_t bytes[32];
  encode_element(bytes, a);
  return BN_cmp(number_of_bytes(bytes, 32), expected) == 0 && are_equal(decode_element(bytes), a);
}

static void fuzz_field(void) {
  BIGNUM *n = BN_CTX_get(numbers);
  const Element a = draw_element(LOOSE);
  const Element b = draw_element(LOOSE);
  CHECK(BN_nnmod(n, number_of(a), prime, numbers) && is_element(a, n));
  CHECK(BN_mod_mul(n, number_of(a), number_of(b), prime, numbers) && is_element(multiply(a, b), n));
  CHECK(BN_mod_sqr(n, number_of(a), prime, numbers) && is_element(square(a, 1), n));
  const Element doubled = draw_element(2 * TIGHT);
  const Element tight = draw_element(TIGHT);
  CHECK(BN_mod_add(n, number_of(doubled), number_of(tight), prime, numbers) && is_element(add(doubled, tight), n));
  CHECK(BN_mod_sub(n, number_of(doubled), number_of(tight), prime, numbers) && is_element(subtract(doubled, tight), n));
}

static void fuzz_reduction(void) {
  uint8_t bytes[64];
  draw_runs(bytes, 64);
  BIGNUM *n = number_of_bytes(bytes, 64);
  if (draw() % 2) {
    /* The upper words are just below a multiple of L, or at it, so a step has the largest or the smallest remainder. */
    const int shift = 32 * (int)(draw() % 9);
    CHECK(BN_rshift(n, n, 254 + shift) && BN_add_word(n, 1) && BN_mul(n, n, group_order, numbers));
    CHECK(BN_lshift(n, n, shift) && BN_sub_word(n, draw() % 3) && BN_bn2lebinpad(n, bytes, 64) == 64);
  }
  const Scalar reduced = reduce(bytes);
  CHECK(BN_nnmod(n, n, group_order, numbers) && BN_cmp(number_of_bytes(&reduced, sizeof reduced), n) == 0);
}

/* Nobody can make a signature that holds for S = L, so the comparison is checked by itself. */
static void fuzz_comparison(void) {
  Scalar s = order;
  for (int i = 0; i < 4; i++) s.word[i] += draw() % 3 - 1;
  CHECK(is_below_order(&s) == (BN_cmp(number_of_bytes(&s, sizeof s), group_order) < 0));
}

static void fuzz_digits(const KeyTable *table) {
  const Element d = curve_d();
  const Element twice_d = add(d, d);
  uint8_t bytes[32];
  Point base;
  memset(bytes, 0x66, 32);
  bytes[0] = 0x58;
  CHECK(decode_point(&base, bytes, d));
  Point minus_key;
  CHECK(decode_point(&minus_key, table->key, d));
  minus_key.x = negate(minus_key.x);
  minus_key.t = negate(minus_key.t);

  const Scalar s = draw_scalar(BASE_BITS);
  const Scalar k = draw_scalar(KEY_BITS);
  const Point first = multiple_by_doubling(&s, &base, twice_d);
  const Point second = multiple_by_doubling(&k, &minus_key, twice_d);
  const Point sum = add_points(&first, &second, twice_d);
  uint8_t expected[32];
  encode_point(expected, &sum);
  combine(bytes, base_table, &s, table, &k);
  CHECK(memcmp(bytes, expected, 32) == 0);
}

/* Verdicts */

static int compare_verdicts(const KeyTable *table, const uint8_t signature[64], const uint8_t *message, size_t length) {
  EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, table->key, 32);
  EVP_MD_CTX *context = EVP_MD_CTX_new();
  CHECK(EVP_DigestVerifyInit(context, NULL, NULL, NULL, key) == 1);
  const int expected = EVP_DigestVerify(context, signature, 64, message, length) == 1;
  EVP_MD_CTX_free(context);
  EVP_PKEY_free(key);
  CHECK(verify_signature(base_table, table, signature, message, length) == expected);
  accepted += expected;
  refused += !expected;
  return expected;
}

static void mutate(uint8_t signature[64], uint8_t *message, size_t length) {
  BIGNUM *s = number_of_bytes(signature + 32, 32);
  const u64 bit = draw();
  switch (draw() % 7) {
    case 0:
      signature[bit / 8 % 64] ^= (uint8_t)(1 << bit % 8);
      return;
    case 1:
      if (length > 0) message[bit / 8 % length] ^= (uint8_t)(1 << bit % 8);
      return;
    case 2:
      signature[31] ^= 0x80;
      return;
    case 3:
      draw_runs(signature, 64);
      return;
    case 4:
      CHECK(BN_copy(s, group_order) && BN_add_word(s, draw() % 5) && BN_sub_word(s, 2));
      break;
    case 5:
      CHECK(BN_sub(s, group_order, s));
      break;
    default:
      /* The same point, by a scalar that is not reduced. */
      for (u64 times = 1 + draw() % 14; times > 0; times--) CHECK(BN_add(s, s, group_order));
  }
  CHECK(BN_bn2lebinpad(s, signature + 32, 32) == 32);
}

/* The secret scalar of a key (RFC 8032 §5.1.5). */
static BIGNUM *secret_of(EVP_PKEY *key) {
  uint8_t private_key[32];
  size_t length = sizeof private_key;
  CHECK(EVP_PKEY_get_raw_private_key(key, private_key, &length) == 1);
  uint8_t digest[64];
  SHA512(private_key, length, digest);
  digest[0] &= 248;
  digest[31] = (digest[31] & 127) | 64;
  return number_of_bytes(digest, 32);
}

/*
 * Flips one bit of R, and adjusts S to the new k, as the owner of the key can. S·B − k·A stays the same point, so only
 * that bit tells the signature from a valid one.
 */
static void miss_by_one_bit(uint8_t signature[64], const KeyTable *table, EVP_PKEY *key, const uint8_t *message,
                            size_t length) {
  const Scalar old_k = challenge(signature, table->key, message, length);
  const u64 bit = draw() % 4 == 0 ? 255 : draw() % 256;
  signature[bit / 8] ^= (uint8_t)(1 << bit % 8);
  const Scalar new_k = challenge(signature, table->key, message, length);
  BIGNUM *s = number_of_bytes(&new_k, sizeof new_k);
  CHECK(BN_sub(s, s, number_of_bytes(&old_k, sizeof old_k)) && BN_mul(s, s, secret_of(key), numbers));
  CHECK(BN_mod_add(s, s, number_of_bytes(signature + 32, 32), group_order, numbers));
  CHECK(BN_bn2lebinpad(s, signature + 32, 32) == 32);
}

static void fuzz_signature(const KeyTable *table, EVP_PKEY *key) {
  /* The message has exactly its length, so that the sanitizer finds a read beyond it. */
  size_t length = draw() % (draw() % 16 == 0 ? 20000 : 330);
  uint8_t *message = malloc(length);
  CHECK(message != NULL);
  draw_bytes(message, length);
  uint8_t signature[64];
  size_t signature_bytes = sizeof signature;
  EVP_MD_CTX *context = EVP_MD_CTX_new();
  CHECK(EVP_DigestSignInit(context, NULL, NULL, NULL, key) == 1);
  CHECK(EVP_DigestSign(context, signature, &signature_bytes, message, length) == 1);
  EVP_MD_CTX_free(context);
  CHECK(compare_verdicts(table, signature, message, length));
  if (draw() % 4 == 0) {
    miss_by_one_bit(signature, table, key, message, length);
  } else {
    mutate(signature, message, length);
  }
  compare_verdicts(table, signature, message, length);
  free(message);
}

static void fuzz_key(KeyTable *table) {
  uint8_t bytes[32];
  draw_bytes(bytes, 32);
  EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, bytes, 32);
  size_t key_bytes = sizeof bytes;
  CHECK(EVP_PKEY_get_raw_public_key(key, bytes, &key_bytes) == 1 && fill_key_table(table, bytes));
  CHECK(has_prime_order(bytes));
  for (int i = 0; i < 32; i++) fuzz_signature(table, key);
  EVP_PKEY_free(key);
  fuzz_digits(table);
  /* Arbitrary bytes are refused, or they are a point of any order. */
  draw_runs(bytes, 32);
  const int is_point = fill_key_table(table, bytes);
  CHECK(has_prime_order(bytes) <= is_point);
  if (is_point) fuzz_digits(table);
}

int main(int count, char **arguments) {
  CHECK(count == 3);
  seed = strtoull(arguments[1], NULL, 10);
  numbers = BN_CTX_new();
  CHECK(BN_hex2bn(&prime, "7fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffed"));
  CHECK(BN_hex2bn(&group_order, "1000000000000000000000000000000014def9dea2f79cd65812631a5cf5d3ed"));
  base_table = malloc(sizeof *base_table);
  KeyTable *table = malloc(sizeof *table);
  CHECK(base_table != NULL && table != NULL && fill_base_table(base_table));

  for (long keys = atol(arguments[2]); keys > 0; keys--) {
    BN_CTX_start(numbers);
    for (int i = 0; i < 200; i++) {
      fuzz_field();
      fuzz_reduction();
      fuzz_comparison();
    }
    fuzz_key(table);
    BN_CTX_end(numbers);
  }
  free(table);
  printf("%lu accepted, %lu refused\n", accepted, refused);
  return 0;
}
