/** For nodes: no request has these paths, so Connect's general handlers serve both streams. */
export * from '@cipherlog/api'

export const proposeStreamPath = '/none'
export const valuesStreamPath = '/none'
