/*
 * AddressSanitizer sees only the accesses of code that was compiled with it, and the OpenSSL inside Node was not. So
 * fuzz.test.ts includes this file before seal-values.c. Each macro has the sanitizer check the memory that a call gives to OpenSSL.
 */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <sanitizer/asan_interface.h>

/* Reads the first byte that is out of bounds, if there is one, so that the sanitizer reports it with its stack. */
static void *checked(const void *start, size_t bytes) {
  const volatile char *outside = __asan_region_is_poisoned((void *)start, bytes);
  if (outside != NULL) (void)*outside;
  return (void *)start;
}

/* The key and the nonce of AES-256-GCM, which a call may leave out. */
static void *checked_if_given(const void *start, size_t bytes) { return start == NULL ? NULL : checked(start, bytes); }

#define SHA256_Update(hash, in, bytes) SHA256_Update(hash, checked(in, bytes), bytes)
#define SHA512_Update(hash, in, bytes) SHA512_Update(hash, checked(in, bytes), bytes)
#define SHA256_Final(out, hash) SHA256_Final(checked(out, SHA256_DIGEST_LENGTH), hash)
#define SHA512_Final(out, hash) SHA512_Final(checked(out, SHA512_DIGEST_LENGTH), hash)
#define CRYPTO_memcmp(a, b, bytes) CRYPTO_memcmp(checked(a, bytes), checked(b, bytes), bytes)
#define OPENSSL_cleanse(start, bytes) OPENSSL_cleanse(checked(start, bytes), bytes)
#define EVP_CIPHER_CTX_ctrl(aes, type, bytes, tag) EVP_CIPHER_CTX_ctrl(aes, type, bytes, checked(tag, bytes))
#define EVP_EncryptInit_ex2(aes, cipher, key, nonce, parameters) \
  EVP_EncryptInit_ex2(aes, cipher, checked_if_given(key, 32), checked_if_given(nonce, 12), parameters)
#define EVP_DecryptInit_ex2(aes, cipher, key, nonce, parameters) \
  EVP_DecryptInit_ex2(aes, cipher, checked_if_given(key, 32), checked_if_given(nonce, 12), parameters)
#define EVP_EncryptUpdate(aes, out, written, in, bytes) \
  EVP_EncryptUpdate(aes, checked_if_given(out, bytes), written, checked(in, bytes), bytes)
#define EVP_DecryptUpdate(aes, out, written, in, bytes) \
  EVP_DecryptUpdate(aes, checked_if_given(out, bytes), written, checked(in, bytes), bytes)
