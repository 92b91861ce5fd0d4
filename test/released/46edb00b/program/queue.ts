/** A queue of sealed jobs with leases. Servers see who holds a job and until when, and never what the job is. */
import type { MachineDefinition } from 'cipherlog/server'

interface Lease {
  readonly worker?: string
  readonly until: number
  readonly attempts: number
}

export default {
  name: 'queue',
  version: 1,
  refusals: ['exists', 'gone', 'leased', 'not-yours', 'bad-duration'] as const,
  operations: {
    add: {
      seals: true,
      apply: (job) => (job === undefined ? { state: { until: 0, attempts: 0 } } : { refuse: 'exists' }),
    },
    lease: {
      apply(job, ms: number, { client, time }) {
        // A client can send any JSON as arguments.
        if (!Number.isInteger(ms) || ms < 1 || ms > 3_600_000) return { refuse: 'bad-duration' }
        if (job === undefined) return { refuse: 'gone' }
        if (time < job.until) return { refuse: 'leased' }
        return { state: { worker: client, until: time + ms, attempts: job.attempts + 1 } }
      },
    },
    finish: {
      apply(job, _args, { client, time }) {
        return job?.worker === client && time < job.until ? { remove: true } : { refuse: 'not-yours' }
      },
    },
  },
} satisfies MachineDefinition<Lease>
