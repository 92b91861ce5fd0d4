/*
 * Seals all values of a bundle in one call: the same bytes as src/seal/value.ts, whose comment has the construction. It
 * also opens single values, and makes MACs of single messages, such as names.
 *
 * It uses the OpenSSL inside the Node that loads it. It keeps only OpenSSL's description of AES between calls, wipes
 * what it derives from a key, and writes nowhere but into `body`, `digests`, `text` and `out`.
 * `npm run native` builds it.
 */
#define NAPI_VERSION 8
/* One-shot digests through EVP allocate for each hash. Where these functions are gone, loading fails and JavaScript seals. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <limits.h>
#include <node_api.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdint.h>
#include <string.h>

enum { KEY = 32, HASH = 32, BLOCK = 64, SALT = 32, LENGTH = 4, TAG = 16, COMMITMENT = 32 };
/* Numbers for each value in `places`. */
enum { CONTEXT_END, AT, CONTENT_BYTES, FORMAT, PLACE };
enum { ARGUMENTS_MAX = 6 };
/* Far above what a bundle takes, and small enough for OpenSSL's int. */
enum { CONTENT_BYTES_MAX = 1 << 30 };

/* Labels are hashed with their final zero. */
static const char context_label[] = "cipherlog/v1/context";
static const char salt_label[] = "cipherlog/v1/salt";
static const char value_label[] = "cipherlog/v1/value";

/* HMAC-SHA256 (RFC 2104) under one key: both hashes, the inner one as it stands after the first part of the message. */
typedef struct {
  SHA256_CTX inner, outer;
} Mac;

static void mac_start(Mac *mac, const uint8_t key[KEY], const void *first, size_t first_bytes) {
  uint8_t block[BLOCK];
  memset(block, 0x36, BLOCK);
  for (int i = 0; i < KEY; i++) block[i] ^= key[i];
  SHA256_Init(&mac->inner);
  SHA256_Update(&mac->inner, block, BLOCK);
  SHA256_Update(&mac->inner, first, first_bytes);
  for (int i = 0; i < BLOCK; i++) block[i] ^= 0x36 ^ 0x5c;
  SHA256_Init(&mac->outer);
  SHA256_Update(&mac->outer, block, BLOCK);
  OPENSSL_cleanse(block, BLOCK);
}

static void mac_end(SHA256_CTX *inner, const SHA256_CTX *outer, uint8_t out[HASH]) {
  SHA256_Final(out, inner);
  *inner = *outer;
  SHA256_Update(inner, out, HASH);
  SHA256_Final(out, inner);
}

/* The MAC of CBOR [a, b], two byte strings of 32 bytes. */
static void mac_pair(const Mac *mac, const uint8_t a[HASH], const uint8_t b[HASH], uint8_t out[HASH]) {
  uint8_t pair[3 + HASH + 2 + HASH] = {0x82, 0x58, HASH};
  memcpy(pair + 3, a, HASH);
  pair[3 + HASH] = 0x58;
  pair[4 + HASH] = HASH;
  memcpy(pair + 5 + HASH, b, HASH);
  SHA256_CTX hash = mac->inner;
  SHA256_Update(&hash, pair, sizeof pair);
  mac_end(&hash, &mac->outer, out);
  OPENSSL_cleanse(&hash, sizeof hash);
}

/* HMAC-SHA512 under one key, for HKDF (RFC 5869): both hashes after the key's block. */
typedef struct {
  SHA512_CTX inner, outer;
} LongMac;

static void long_mac_start(LongMac *mac, const uint8_t *key, size_t key_bytes) {
  uint8_t block[SHA512_CBLOCK];
  memset(block, 0x36, sizeof block);
  for (size_t i = 0; i < key_bytes; i++) block[i] ^= key[i];
  SHA512_Init(&mac->inner);
  SHA512_Update(&mac->inner, block, sizeof block);
  for (size_t i = 0; i < sizeof block; i++) block[i] ^= 0x36 ^ 0x5c;
  SHA512_Init(&mac->outer);
  SHA512_Update(&mac->outer, block, sizeof block);
  OPENSSL_cleanse(block, sizeof block);
}

static void long_mac(const LongMac *mac, const void *message, size_t bytes, uint8_t out[SHA512_DIGEST_LENGTH]) {
  SHA512_CTX hash = mac->inner;
  SHA512_Update(&hash, message, bytes);
  SHA512_Final(out, &hash);
  hash = mac->outer;
  SHA512_Update(&hash, out, SHA512_DIGEST_LENGTH);
  SHA512_Final(out, &hash);
  OPENSSL_cleanse(&hash, sizeof hash);
}

/* Replaces a message key with its encryption key, and gives its commitment, as in src/seal/key-commitment.ts. */
static void commit_to_key(uint8_t key[KEY], const uint8_t salt[SALT], uint8_t commitment[COMMITMENT]) {
  /* Each is the info of HKDF-Expand and the number of the first block, which is enough for 32 bytes. */
  static const char encryption_input[] = "\x04\x78" "DERIVEKEY\x01", commitment_input[] = "COMMITKEY\x01";
  LongMac mac;
  uint8_t out[SHA512_DIGEST_LENGTH];
  long_mac_start(&mac, salt, SALT);
  long_mac(&mac, key, KEY, out);
  long_mac_start(&mac, out, sizeof out);
  long_mac(&mac, encryption_input, sizeof encryption_input - 1, out);
  memcpy(key, out, KEY);
  long_mac(&mac, commitment_input, sizeof commitment_input - 1, out);
  memcpy(commitment, out, COMMITMENT);
  OPENSSL_cleanse(out, sizeof out);
  OPENSSL_cleanse(&mac, sizeof mac);
}

/* The padded length of 4 bytes or more, as in src/seal/padme.ts. */
static uint32_t padme(uint32_t length) {
  const int exponent = 31 - __builtin_clz(length);
  const int exponent_bits = 32 - __builtin_clz((uint32_t)exponent);
  const uint32_t below = (1u << (exponent - exponent_bits)) - 1;
  return (length + below) & ~below;
}

/* The cipher that was fetched when this thread loaded the binary. Fetching takes a lock and a search by name. */
static const EVP_CIPHER *cipher_of(napi_env env) {
  void *cipher = NULL;
  return napi_get_instance_data(env, &cipher) == napi_ok ? cipher : NULL;
}

static void free_cipher(napi_env env, void *cipher, void *hint) {
  (void)env;
  (void)hint;
  EVP_CIPHER_free(cipher);
}

static const uint8_t nonce[12];

/* AES-256-GCM in place, nonce zero, the tag behind it. */
static int encrypt(EVP_CIPHER_CTX *aes, const uint8_t key[KEY], const uint8_t aad[HASH], uint8_t *text, int bytes) {
  int written;
  return EVP_EncryptInit_ex2(aes, NULL, key, nonce, NULL) && EVP_EncryptUpdate(aes, NULL, &written, aad, HASH) &&
         EVP_EncryptUpdate(aes, text, &written, text, bytes) && EVP_EncryptFinal_ex(aes, text + bytes, &written) &&
         EVP_CIPHER_CTX_ctrl(aes, EVP_CTRL_AEAD_GET_TAG, TAG, text + bytes);
}

/* A typed array of the caller's. */
typedef struct {
  void *data;
  size_t length;
} Array;

/* What is wrong, or NULL. `random`, `keys` and `digests` have 32 bytes for each of the n values. */
static const char *seal_all(const EVP_CIPHER *cipher, size_t n, const uint8_t *keys, const uint8_t *random,
                            Array contexts, const uint32_t *places, Array body, uint8_t *digests) {
  const char *problem = NULL;
  EVP_CIPHER_CTX *aes = EVP_CIPHER_CTX_new();
  if (cipher == NULL || aes == NULL || !EVP_EncryptInit_ex2(aes, cipher, NULL, NULL, NULL)) {
    problem = "OpenSSL has no AES-256-GCM";
  }
  SHA256_CTX context_start, hash;
  SHA256_Init(&context_start);
  SHA256_Update(&context_start, context_label, sizeof context_label);
  Mac salt_mac, value_mac;
  uint8_t context[HASH], text_hash[HASH], message_key[KEY];
  uint32_t context_at = 0;

  for (size_t i = 0; i < n && problem == NULL; i++, places += PLACE) {
    const uint32_t context_end = places[CONTEXT_END], at = places[AT], content_bytes = places[CONTENT_BYTES];
    const uint32_t text_bytes = content_bytes <= CONTENT_BYTES_MAX ? padme(LENGTH + content_bytes) : UINT32_MAX;
    const int commits = places[FORMAT] == 2;
    const uint64_t sealed_bytes = (uint64_t)SALT + text_bytes + TAG + (commits ? COMMITMENT : 0);
    if (context_end < context_at || context_end > contexts.length || at + sealed_bytes > body.length) {
      problem = "a value does not fit its place";
      break;
    }

    /* Nearly all values of a bundle are under one key. */
    const uint8_t *key = keys + i * KEY;
    if (i == 0 || memcmp(key, key - KEY, KEY) != 0) {
      mac_start(&salt_mac, key, salt_label, sizeof salt_label);
      mac_start(&value_mac, key, value_label, sizeof value_label);
    }

    hash = context_start;
    SHA256_Update(&hash, (const uint8_t *)contexts.data + context_at, context_end - context_at);
    SHA256_Final(context, &hash);
    context_at = context_end;

    uint8_t *salt = (uint8_t *)body.data + at, *text = salt + SALT;
    for (int b = 0; b < LENGTH; b++) text[b] = (uint8_t)(content_bytes >> (24 - 8 * b));
    memset(text + LENGTH + content_bytes, 0, text_bytes - LENGTH - content_bytes);
    SHA256_Init(&hash);
    SHA256_Update(&hash, text, text_bytes);
    SHA256_Final(text_hash, &hash);
    mac_pair(&salt_mac, random + i * HASH, text_hash, salt);
    mac_pair(&value_mac, salt, context, message_key);
    if (commits) commit_to_key(message_key, salt, text + text_bytes + TAG);
    if (!encrypt(aes, message_key, context, text, (int)text_bytes)) problem = "OpenSSL did not encrypt";

    SHA256_Init(&hash);
    SHA256_Update(&hash, salt, sealed_bytes);
    SHA256_Final(digests + i * HASH, &hash);
  }

  EVP_CIPHER_CTX_free(aes); /* wipes its key */
  OPENSSL_cleanse(&hash, sizeof hash);
  OPENSSL_cleanse(text_hash, sizeof text_hash);
  OPENSSL_cleanse(message_key, sizeof message_key);
  OPENSSL_cleanse(&salt_mac, sizeof salt_mac);
  OPENSSL_cleanse(&value_mac, sizeof value_mac);
  return problem;
}

/* What it is given, if that is `count` arrays: the one at `numbers` a Uint32Array, the others Uint8Arrays. */
static int arrays_of(napi_env env, napi_callback_info info, size_t count, size_t numbers, Array *array) {
  napi_value given[ARGUMENTS_MAX];
  size_t passed = ARGUMENTS_MAX;
  int ok = napi_get_cb_info(env, info, &passed, given, NULL, NULL) == napi_ok && passed == count;
  for (size_t i = 0; ok && i < count; i++) {
    napi_typedarray_type type;
    ok = napi_get_typedarray_info(env, given[i], &type, &array[i].length, &array[i].data, NULL, NULL) == napi_ok &&
         type == (i == numbers ? napi_uint32_array : napi_uint8_array);
  }
  return ok;
}

/*
 * sealValues(keys, random, contexts, places, body, digests): of n values,
 *   keys, random  32 bytes each: the content key, and what its salt is made of
 *   contexts      the bytes whose labelled hash is the context H, one after the other
 *   places        Uint32Array, 4 numbers each: where its context ends; where in `body` it starts; the length of its
 *                 content, which stands there already, 36 bytes further on; and its format, 1 or 2
 *   body          gets the sealed values
 *   digests       gets the SHA-256 of each, 32 bytes
 */
static napi_value seal_values(napi_env env, napi_callback_info info) {
  enum { KEYS, RANDOM, CONTEXTS, PLACES, BODY, DIGESTS, ARGUMENTS };
  Array array[ARGUMENTS];
  if (!arrays_of(env, info, ARGUMENTS, PLACES, array)) {
    napi_throw_type_error(env, NULL, "sealValues takes keys, random, contexts, places, body and digests");
    return NULL;
  }
  const size_t n = array[PLACES].length / PLACE;
  const char *problem = "the arrays are not of the same number of values";
  if (array[PLACES].length == n * PLACE && array[KEYS].length == n * KEY && array[RANDOM].length == n * HASH &&
      array[DIGESTS].length == n * HASH) {
    problem = seal_all(cipher_of(env), n, array[KEYS].data, array[RANDOM].data, array[CONTEXTS], array[PLACES].data,
                       array[BODY], array[DIGESTS].data);
  }
  if (problem != NULL) napi_throw_range_error(env, NULL, problem);
  return NULL;
}

/*
 * openValue(key, context, sealed, text): `text` gets the padded plaintext, and is 48 bytes shorter than `sealed`, or 80 in
 * format 2. Returns whether the tag and the commitment are right. If not, `text` is zeros.
 */
static napi_value open_value(napi_env env, napi_callback_info info) {
  enum { CONTENT_KEY, CONTEXT, SEALED, TEXT, ARGUMENTS };
  Array array[ARGUMENTS];
  /* OpenSSL takes input without an output for associated data, so `text` must not be empty. */
  if (!arrays_of(env, info, ARGUMENTS, ARGUMENTS, array) || array[CONTENT_KEY].length != KEY ||
      array[CONTEXT].length != HASH || array[TEXT].length < LENGTH || array[TEXT].length > INT_MAX ||
      (array[SEALED].length != SALT + array[TEXT].length + TAG &&
       array[SEALED].length != SALT + array[TEXT].length + TAG + COMMITMENT)) {
    napi_throw_range_error(env, NULL, "openValue takes a key, a context, a sealed value, and room for its plaintext");
    return NULL;
  }
  const uint8_t *context = array[CONTEXT].data;
  uint8_t *salt = array[SEALED].data;
  uint8_t *text = array[TEXT].data;
  const int text_bytes = (int)array[TEXT].length;

  Mac value_mac;
  uint8_t message_key[KEY];
  mac_start(&value_mac, array[CONTENT_KEY].data, value_label, sizeof value_label);
  mac_pair(&value_mac, salt, context, message_key);
  int is_committed = 1;
  if (array[SEALED].length > SALT + array[TEXT].length + TAG) {
    uint8_t commitment[COMMITMENT];
    commit_to_key(message_key, salt, commitment);
    is_committed = CRYPTO_memcmp(commitment, salt + SALT + text_bytes + TAG, COMMITMENT) == 0;
  }

  int written;
  EVP_CIPHER_CTX *aes = EVP_CIPHER_CTX_new();
  const int is_decrypted = aes != NULL && EVP_DecryptInit_ex2(aes, cipher_of(env), message_key, nonce, NULL) &&
                           EVP_DecryptUpdate(aes, NULL, &written, context, HASH) &&
                           EVP_DecryptUpdate(aes, text, &written, salt + SALT, text_bytes) &&
                           EVP_CIPHER_CTX_ctrl(aes, EVP_CTRL_AEAD_SET_TAG, TAG, salt + SALT + text_bytes) > 0;
  const int is_authentic = is_decrypted && is_committed && EVP_DecryptFinal_ex(aes, text + text_bytes, &written) > 0;
  if (!is_authentic) OPENSSL_cleanse(text, array[TEXT].length);
  EVP_CIPHER_CTX_free(aes); /* wipes its key */
  OPENSSL_cleanse(message_key, sizeof message_key);
  OPENSSL_cleanse(&value_mac, sizeof value_mac);

  if (!is_decrypted) {
    napi_throw_error(env, NULL, "OpenSSL did not decrypt");
    return NULL;
  }
  napi_value result;
  return napi_get_boolean(env, is_authentic, &result) == napi_ok ? result : NULL;
}

/* hmacSha256(key, message, out): the key has 32 bytes, and so has the MAC, with which `out` ends. */
static napi_value hmac_sha256(napi_env env, napi_callback_info info) {
  enum { MAC_KEY, MESSAGE, OUT, ARGUMENTS };
  Array array[ARGUMENTS];
  if (!arrays_of(env, info, ARGUMENTS, ARGUMENTS, array) || array[MAC_KEY].length != KEY || array[OUT].length < HASH) {
    napi_throw_range_error(env, NULL, "hmacSha256 takes a key of 32 bytes, a message, and where 32 bytes fit");
    return NULL;
  }
  Mac mac;
  mac_start(&mac, array[MAC_KEY].data, array[MESSAGE].data, array[MESSAGE].length);
  mac_end(&mac.inner, &mac.outer, (uint8_t *)array[OUT].data + array[OUT].length - HASH);
  OPENSSL_cleanse(&mac, sizeof mac);
  return NULL;
}

static int offer(napi_env env, napi_value exports, const char *name, napi_callback function) {
  napi_value value;
  return napi_create_function(env, name, NAPI_AUTO_LENGTH, function, NULL, &value) == napi_ok &&
         napi_set_named_property(env, exports, name, value) == napi_ok;
}

/* `source` is the SHA-256 of this file, by which a test finds a binary that was not built anew. */
NAPI_MODULE_INIT() {
  EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
  if (cipher == NULL || napi_set_instance_data(env, cipher, free_cipher, NULL) != napi_ok) {
    EVP_CIPHER_free(cipher);
    napi_throw_error(env, NULL, "OpenSSL has no AES-256-GCM");
    return NULL;
  }
  napi_value source;
  if (!offer(env, exports, "sealValues", seal_values) || !offer(env, exports, "openValue", open_value) ||
      !offer(env, exports, "hmacSha256", hmac_sha256) ||
      napi_create_string_latin1(env, SOURCE_SHA256, NAPI_AUTO_LENGTH, &source) != napi_ok ||
      napi_set_named_property(env, exports, "source", source) != napi_ok) {
    return NULL;
  }
  return exports;
}
