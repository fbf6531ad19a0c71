// The commands of logging_in.py, for kafkajs and @platformatic/kafka.
import { readFileSync } from 'node:fs'
import { pause, serve } from './worker.mjs'

const name = process.argv[2]
const library = await import(name === 'kafkajs' ? name : '@platformatic/kafka')

function tlsOf ({ ca, certificate }) {
  const own = certificate && readFileSync(certificate)
  return { ca: readFileSync(ca), key: own, cert: own }
}

const logged = [] // kafkajs has the reason why it finds no coordinator only in its log.

function kafkajsOf (login) {
  const { mechanism, user: username, password } = login
  const sasl = mechanism && { mechanism, username, password, oauthBearerProvider: async () => ({ value: password }) }
  return new library.default.Kafka({
    brokers: [login.servers], ssl: tlsOf(login), sasl, logLevel: 1, logCreator: () => ({ log }) => logged.push(log.error),
    connectionTimeout: 20000, reauthenticationThreshold: 500
  })
}

function platformaticOf (login) {
  const { mechanism, user: username, password } = login
  const sasl = mechanism === 'OAUTHBEARER' ? { mechanism, token: password } : { mechanism, username, password }
  return { clientId: 'compat', bootstrapBrokers: [login.servers], tls: tlsOf(login), retryDelay: 100, ...(mechanism && { sasl }) }
}

const kafkajs = {
  async write ({ login, topic, values, pause_s = 0 }) {
    const producer = kafkajsOf(login).producer({ idempotent: true })
    try {
      await producer.connect()
      for (const value of values) {
        await producer.send({ topic, messages: [{ value }] })
        await pause(1000 * pause_s)
      }
    } finally { await producer.disconnect() }
  },
  async read ({ login, topic, group }) {
    const consumer = kafkajsOf(login).consumer({ groupId: group, maxWaitTimeInMs: 50 })
    try {
      await consumer.connect()
      await consumer.subscribe({ topic, fromBeginning: true })
      return await new Promise((resolve, reject) => {
        consumer.on(consumer.events.CRASH, event => reject(new Error(`${event.payload.error}; logged: ${logged}`)))
        consumer.run({ eachMessage: async ({ message }) => resolve(String(message.value)) }).catch(reject)
      })
    } finally { await consumer.disconnect() }
  }
}

const platformatic = {
  async write ({ login, topic, values, pause_s = 0 }) {
    const producer = new library.Producer({ ...platformaticOf(login), idempotent: !login.wrong }) // That retries without end.
    try {
      for (const value of values) {
        await producer.send({ messages: [{ topic, value: Buffer.from(value) }] })
        await pause(1000 * pause_s)
      }
    } finally { await producer.close() }
  },
  async read ({ login, topic, group }) {
    const consumer = new library.Consumer({ ...platformaticOf(login), groupId: group })
    try {
      const stream = await consumer.consume({ topics: [topic], mode: 'earliest', autocommit: false, maxWaitTime: 50 })
      const message = await new Promise((resolve, reject) => stream.on('data', resolve).on('error', reject))
      await message.commit()
      return String(message.value)
    } finally { await consumer.close(true) }
  }
}

await serve({ kafkajs, platformatic }[name])
