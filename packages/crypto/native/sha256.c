/*
 * Offers OpenSSL's SHA-256 to Node without an allocation for each digest. For short inputs, those of `crypto.hash` cost more
 * than the hashing. `npm run native` builds it.
 */
#define NAPI_VERSION 8
#include <node_api.h>
#include <string.h>

/* Where these functions are gone, loading fails and node:crypto hashes. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>

/* digestInPlace(array, length) replaces the first `length` bytes of the array with zeros, and the first 32 with their digest. */
static napi_value digest_in_place(napi_env env, napi_callback_info info) {
  napi_value given[2];
  size_t passed = 2;
  napi_typedarray_type type;
  size_t room;
  void *bytes;
  int64_t length;
  if (napi_get_cb_info(env, info, &passed, given, NULL, NULL) != napi_ok || passed != 2 ||
      napi_get_typedarray_info(env, given[0], &type, &room, &bytes, NULL, NULL) != napi_ok ||
      napi_get_value_int64(env, given[1], &length) != napi_ok || type != napi_uint8_array ||
      room < SHA256_DIGEST_LENGTH || length < 0 || (uint64_t)length > room) {
    napi_throw_range_error(env, NULL, "digestInPlace takes an array of at least 32 bytes, and a length within it");
    return NULL;
  }
  SHA256_CTX hash;
  SHA256_Init(&hash);
  SHA256_Update(&hash, bytes, (size_t)length);
  /* The input may be a secret. */
  memset(bytes, 0, (size_t)length);
  SHA256_Final(bytes, &hash);
  return NULL;
}

/* `source` is the SHA-256 of this file, by which a test finds an outdated binary. */
NAPI_MODULE_INIT() {
  napi_value function;
  napi_value source;
  const int ok =
      napi_create_function(env, "digestInPlace", NAPI_AUTO_LENGTH, digest_in_place, NULL, &function) == napi_ok &&
      napi_set_named_property(env, exports, "digestInPlace", function) == napi_ok &&
      napi_create_string_latin1(env, SOURCE_SHA256, NAPI_AUTO_LENGTH, &source) == napi_ok &&
      napi_set_named_property(env, exports, "source", source) == napi_ok;
  return ok ? exports : NULL;
}
