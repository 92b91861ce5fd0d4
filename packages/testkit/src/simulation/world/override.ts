/** Wraps objects that are given to the code under test, to watch or slow their calls. */

/** `target` with some of its methods replaced. */
export function override<T extends object>(target: T, methods: Partial<T>): T {
  return new Proxy(target, {
    get(_target, name) {
      const own: unknown = Reflect.get(methods, name)
      if (own !== undefined) return own
      const inner: unknown = Reflect.get(target, name, target)
      return typeof inner === 'function' ? (inner.bind(target) as unknown) : inner
    },
  })
}

/** A checker that also reports its errors to `onViolation`, because the code under test may catch them. */
export function reportingErrors<T extends object>(checker: T, onViolation: (error: unknown) => void): T {
  return new Proxy(checker, {
    get(_target, name) {
      const inner: unknown = Reflect.get(checker, name, checker)
      if (typeof inner !== 'function') return inner
      return (...args: unknown[]): unknown => {
        try {
          return Reflect.apply(inner, checker, args)
        } catch (error) {
          onViolation(error)
          throw error
        }
      }
    },
  })
}
