# Recording rules for Prometheus, which give Odradek's metrics the names that Cruise Control's PrometheusMetricSampler
# queries by default. docs/operating/monitoring.md says how to use them.
groups:
  - name: odradek-cruise-control
    interval: 15s
    rules:
      - record: kafka_server_BrokerTopicMetrics_OneMinuteRate
        labels: {name: BytesInPerSec}
        expr: rate(kafka_server_brokertopicmetrics_bytesin_total[1m])
      - record: kafka_server_BrokerTopicMetrics_OneMinuteRate
        labels: {name: BytesOutPerSec}
        expr: rate(kafka_server_brokertopicmetrics_bytesout_total[1m])
      # As in Kafka, replication is not reported by topic. Cruise Control would add it to the load of the leaders.
      - record: kafka_server_BrokerTopicMetrics_OneMinuteRate
        labels: {name: ReplicationBytesInPerSec}
        expr: rate(kafka_server_brokertopicmetrics_replicationbytesin_total[1m])
      - record: kafka_server_BrokerTopicMetrics_OneMinuteRate
        labels: {name: ReplicationBytesOutPerSec}
        expr: rate(kafka_server_brokertopicmetrics_replicationbytesout_total[1m])
      - record: kafka_server_BrokerTopicMetrics_OneMinuteRate
        labels: {name: TotalFetchRequestsPerSec}
        expr: rate(kafka_server_brokertopicmetrics_totalfetchrequests_total[1m])
      - record: kafka_server_BrokerTopicMetrics_OneMinuteRate
        labels: {name: TotalProduceRequestsPerSec}
        expr: rate(kafka_server_brokertopicmetrics_totalproducerequests_total[1m])
      - record: kafka_server_BrokerTopicMetrics_OneMinuteRate
        labels: {name: MessagesInPerSec}
        expr: rate(kafka_server_brokertopicmetrics_messagesin_total[1m])
      - record: kafka_network_RequestMetrics_OneMinuteRate
        labels: {name: RequestsPerSec}
        expr: rate(kafka_network_requestmetrics_requests_total[1m])
      - record: kafka_network_RequestChannel_Value
        labels: {name: RequestQueueSize}
        expr: kafka_network_requestchannel_requestqueuesize
      - record: kafka_network_RequestChannel_Value
        labels: {name: ResponseQueueSize}
        expr: kafka_network_requestchannel_responsequeuesize
      - record: kafka_network_RequestMetrics_Max
        labels: {name: RequestQueueTimeMs}
        expr: kafka_network_requestmetrics_requestqueuetimems_max
      - record: kafka_network_RequestMetrics_Mean
        labels: {name: RequestQueueTimeMs}
        expr: kafka_network_requestmetrics_requestqueuetimems_mean
      - record: kafka_network_RequestMetrics_50thPercentile
        labels: {name: RequestQueueTimeMs}
        expr: kafka_network_requestmetrics_requestqueuetimems{quantile="0.50"}
      - record: kafka_network_RequestMetrics_999thPercentile
        labels: {name: RequestQueueTimeMs}
        expr: kafka_network_requestmetrics_requestqueuetimems{quantile="0.999"}
      - record: kafka_network_RequestMetrics_Max
        labels: {name: LocalTimeMs}
        expr: kafka_network_requestmetrics_localtimems_max
      - record: kafka_network_RequestMetrics_Mean
        labels: {name: LocalTimeMs}
        expr: kafka_network_requestmetrics_localtimems_mean
      - record: kafka_network_RequestMetrics_50thPercentile
        labels: {name: LocalTimeMs}
        expr: kafka_network_requestmetrics_localtimems{quantile="0.50"}
      - record: kafka_network_RequestMetrics_999thPercentile
        labels: {name: LocalTimeMs}
        expr: kafka_network_requestmetrics_localtimems{quantile="0.999"}
      - record: kafka_network_RequestMetrics_Max
        labels: {name: TotalTimeMs}
        expr: kafka_network_requestmetrics_totaltimems_max
      - record: kafka_network_RequestMetrics_Mean
        labels: {name: TotalTimeMs}
        expr: kafka_network_requestmetrics_totaltimems_mean
      - record: kafka_network_RequestMetrics_50thPercentile
        labels: {name: TotalTimeMs}
        expr: kafka_network_requestmetrics_totaltimems{quantile="0.50"}
      - record: kafka_network_RequestMetrics_999thPercentile
        labels: {name: TotalTimeMs}
        expr: kafka_network_requestmetrics_totaltimems{quantile="0.999"}
      - record: kafka_log_LogFlushStats_Max
        labels: {name: LogFlushRateAndTimeMs}
        expr: kafka_log_logflushstats_logflushrateandtimems_max
      - record: kafka_log_LogFlushStats_Mean
        labels: {name: LogFlushRateAndTimeMs}
        expr: kafka_log_logflushstats_logflushrateandtimems_mean
      - record: kafka_log_LogFlushStats_50thPercentile
        labels: {name: LogFlushRateAndTimeMs}
        expr: kafka_log_logflushstats_logflushrateandtimems{quantile="0.50"}
      - record: kafka_log_LogFlushStats_999thPercentile
        labels: {name: LogFlushRateAndTimeMs}
        expr: kafka_log_logflushstats_logflushrateandtimems{quantile="0.999"}
      - record: kafka_log_LogFlushStats_OneMinuteRate
        labels: {name: LogFlushRateAndTimeMs}
        expr: rate(kafka_log_logflushstats_logflushrateandtimems_count[1m])
      - record: kafka_server_KafkaRequestHandlerPool_OneMinuteRate
        labels: {name: RequestHandlerAvgIdlePercent}
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
      - record: kafka_log_Log_Value
        labels: {name: Size}
        expr: kafka_log_log_size

      # A node serves its clients with one core, so its load is measured against one core, and not against its machine.
      - record: odradek:cpu_idle:ratio
        expr: clamp_min(1 - rate(process_cpu_seconds_total[1m]), 0) and odradek_open_files
      # The sampler takes the slope of the last two values of a counter. So this rule adds the idle time to its own last
      # value, which is right at any interval of the scrapes, and across a restart of the node.
      - record: node_cpu_seconds_total
        labels: {cpu: odradek, mode: idle}
        expr: >-
          node_cpu_seconds_total{cpu="odradek"} + ignoring (cpu, mode)
          (time() - timestamp(node_cpu_seconds_total{cpu="odradek"})) * ignoring (cpu, mode) odradek:cpu_idle:ratio
          or 0 * odradek:cpu_idle:ratio
