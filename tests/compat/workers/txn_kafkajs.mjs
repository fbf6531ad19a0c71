// Transactions with kafkajs, as a worker (see transactors.py).
import kafkajs from 'kafkajs'
import { pause, serve, servers } from './worker.mjs'

const retry = { retries: 30, initialRetryTime: 100, maxRetryTime: 500 }
const kafka = new kafkajs.Kafka({ brokers: servers.split(','), logLevel: kafkajs.logLevel.NOTHING, retry })
let producer, transaction, consumer, source, crashed
let fetched = []

await serve({
  async start ({ name, timeout_ms: transactionTimeout }) {
    producer = kafka.producer({ transactionalId: name, transactionTimeout, idempotent: true, maxInFlightRequests: 1, retry })
    await producer.connect()
    // kafkajs fences earlier instances only with its first transaction, and that must happen before offsets are read.
    await (await producer.transaction()).abort()
  },
  async begin () { transaction = await producer.transaction() },
  async send ({ topic, records }) {
    // One call for each partition: a retry of kafkajs leaves out a partition that moved to a broker which has answered.
    for (const [partition, some] of Map.groupBy(records, ([partition]) => partition)) {
      const acked = await transaction.send({ topic, acks: -1, messages: some.map(([, value]) => ({ partition, value })) })
      if (acked.length === 0) throw new Error(`partition ${partition} was not written`)
    }
  },
  async offsets ({ offsets }) {
    const partitions = offsets.map(([partition, offset]) => ({ partition, offset: String(offset) }))
    await transaction.sendOffsets({ consumerGroupId: source.group, topics: [{ topic: source.topic, partitions }] })
  },
  async commit () { await transaction.commit() },
  async abort () { await transaction.abort() },

  async subscribe ({ group, topic, isolation, session_ms: sessionTimeout }) {
    source = { group, topic }
    fetched = []
    const readUncommitted = isolation === 'read_uncommitted'
    consumer = kafka.consumer({ groupId: group, readUncommitted, sessionTimeout, heartbeatInterval: 300, maxWaitTimeInMs: 100, retry })
    consumer.on(consumer.events.CRASH, ({ payload }) => { crashed = payload.error })
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    await consumer.run({
      autoCommit: false,
      eachBatch: async ({ batch }) => {
        for (const one of batch.messages) fetched.push([batch.partition, Number(one.offset), one.value.toString()])
      }
    })
  },
  async poll ({ count }) {
    if (crashed) throw crashed
    if (fetched.length === 0) await pause(50)
    return fetched.splice(0, count)
  },
  async leave () { await consumer.disconnect() }
})
