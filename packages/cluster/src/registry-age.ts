/** For commands that must connect although nothing is being published. */
export const anyRegistryAge = { registryMaxAgeMs: 100 * 365 * 86_400_000 } as const
