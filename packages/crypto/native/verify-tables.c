/*
 * Offers ed25519-tables.h to Node. The caller owns the tables, as Uint8Arrays, and nothing is kept between calls. No
 * address depends on the contents of a table, so a damaged table can give a wrong verdict but no wrong memory access.
 *
 * This binary is separate from that of seal-values.c, because a node must load no code that decrypts. `npm run native`
 * builds it.
 */
#define NAPI_VERSION 8
#include <node_api.h>

#include "ed25519-tables.h"

enum { ARGUMENTS_MAX = 4 };

/* A Uint8Array of the caller's. `data` may be NULL if it is empty. */
typedef struct {
  void *data;
  size_t length;
} Bytes;

/* Whether the call has exactly `count` arguments, all of them Uint8Arrays. */
static int read_arguments(napi_env env, napi_callback_info info, size_t count, Bytes *bytes) {
  napi_value given[ARGUMENTS_MAX];
  size_t passed = ARGUMENTS_MAX;
  if (napi_get_cb_info(env, info, &passed, given, NULL, NULL) != napi_ok || passed != count) return 0;
  for (size_t i = 0; i < count; i++) {
    napi_typedarray_type type;
    if (napi_get_typedarray_info(env, given[i], &type, &bytes[i].length, &bytes[i].data, NULL, NULL) != napi_ok) return 0;
    if (type != napi_uint8_array) return 0;
  }
  return 1;
}

static int is_table(Bytes bytes, size_t size) {
  return bytes.length == size && (uintptr_t)bytes.data % _Alignof(Multiple) == 0;
}

static napi_value refuse(napi_env env, const char *problem) {
  napi_throw_range_error(env, NULL, problem);
  return NULL;
}

/* fillBaseTable(table) */
static napi_value fill_base(napi_env env, napi_callback_info info) {
  Bytes table;
  if (!read_arguments(env, info, 1, &table) || !is_table(table, sizeof(BaseTable))) {
    return refuse(env, "fillBaseTable takes an aligned array of baseTableBytes");
  }
  return fill_base_table(table.data) ? NULL : refuse(env, "the base point is not on the curve");
}

/* fillKeyTable(table, publicKey) */
static napi_value fill_key(napi_env env, napi_callback_info info) {
  enum { TABLE, KEY, ARGUMENTS };
  Bytes given[ARGUMENTS];
  if (!read_arguments(env, info, ARGUMENTS, given) || !is_table(given[TABLE], sizeof(KeyTable)) ||
      given[KEY].length != 32) {
    return refuse(env, "fillKeyTable takes an aligned array of keyTableBytes, and a key of 32 bytes");
  }
  /* The caller's key may lie inside the table. */
  uint8_t key[32];
  memcpy(key, given[KEY].data, 32);
  return fill_key_table(given[TABLE].data, key) ? NULL : refuse(env, "the key is not the canonical encoding of a point");
}

/* verify(baseTable, keyTable, message, signature) returns a boolean. */
static napi_value verify(napi_env env, napi_callback_info info) {
  enum { BASE, KEY, MESSAGE, SIGNATURE, ARGUMENTS };
  Bytes given[ARGUMENTS];
  if (!read_arguments(env, info, ARGUMENTS, given) || !is_table(given[BASE], sizeof(BaseTable)) ||
      !is_table(given[KEY], sizeof(KeyTable)) || given[SIGNATURE].length != 64) {
    return refuse(env, "verify takes the base table, a key table, a message, and a signature of 64 bytes");
  }
  const int is_valid = verify_signature(given[BASE].data, given[KEY].data, given[SIGNATURE].data, given[MESSAGE].data,
                                        given[MESSAGE].length);
  napi_value result;
  return napi_get_boolean(env, is_valid, &result) == napi_ok ? result : NULL;
}

/* hasPrimeOrder(publicKey) returns a boolean. */
static napi_value check_key(napi_env env, napi_callback_info info) {
  Bytes key;
  if (!read_arguments(env, info, 1, &key) || key.length != 32) return refuse(env, "hasPrimeOrder takes a key of 32 bytes");
  napi_value result;
  return napi_get_boolean(env, has_prime_order(key.data), &result) == napi_ok ? result : NULL;
}

static int offer_function(napi_env env, napi_value exports, const char *name, napi_callback function) {
  napi_value value;
  return napi_create_function(env, name, NAPI_AUTO_LENGTH, function, NULL, &value) == napi_ok &&
         napi_set_named_property(env, exports, name, value) == napi_ok;
}

static int offer_number(napi_env env, napi_value exports, const char *name, uint32_t number) {
  napi_value value;
  return napi_create_uint32(env, number, &value) == napi_ok &&
         napi_set_named_property(env, exports, name, value) == napi_ok;
}

/* `source` is the SHA-256 of this file and its two headers, by which a test finds an outdated binary. */
NAPI_MODULE_INIT() {
  napi_value source;
  const int ok = offer_function(env, exports, "fillBaseTable", fill_base) &&
                 offer_function(env, exports, "fillKeyTable", fill_key) &&
                 offer_function(env, exports, "verify", verify) &&
                 offer_function(env, exports, "hasPrimeOrder", check_key) &&
                 offer_number(env, exports, "baseTableBytes", sizeof(BaseTable)) &&
                 offer_number(env, exports, "keyTableBytes", sizeof(KeyTable)) &&
                 napi_create_string_latin1(env, SOURCE_SHA256, NAPI_AUTO_LENGTH, &source) == napi_ok &&
                 napi_set_named_property(env, exports, "source", source) == napi_ok;
  return ok ? exports : NULL;
}
