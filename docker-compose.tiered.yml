---
# A broker with tiered storage, and SeaweedFS as its S3 server. See docs/tiered-storage.md.
#
#   docker compose -f docker-compose.tiered.yml up
#
# Clients connect to localhost:9092, or to broker:19092 from another container. The bucket is `tiered`.
# The console is at http://localhost:9480.
#
# The ports are published only for this machine, because whoever reaches them may change everything. To admit other machines,
# remove 127.0.0.1 from the port 9092, and advertise this machine's name in the place of localhost.

services:
  s3:
    image: chrislusf/seaweedfs:4.18
    command: server -s3 -master.volumePreallocate=false -master.telemetry=false
    environment:
      # For a trial. The server's ports are not published.
      AWS_ACCESS_KEY_ID: test
      AWS_SECRET_ACCESS_KEY: testtest
    volumes:
      - s3:/data
    healthcheck:
      # Creates the bucket too.
      test:
        - CMD-SHELL
        - printf 's3.bucket.create -name tiered\ns3.bucket.list\n' | weed shell -master=s3:9333 | grep -q 'tiered.*size'
      interval: 5s
      timeout: 10s
      retries: 12

  broker:
    image: sordini
    # Compose builds the image if it is missing, or with --build. No registry has it.
    build: .
    pull_policy: never
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:9404:9404"
      - "127.0.0.1:9480:9480"
    environment:
      KAFKA_LISTENERS: PLAINTEXT://:19092,HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_SORDINI_CONSOLE_LISTENER: 0.0.0.0:9480
      KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE: "true"
      KAFKA_RSM_CONFIG_STORAGE_S3_BUCKET_NAME: tiered
      KAFKA_RSM_CONFIG_STORAGE_S3_ENDPOINT_URL: http://s3:8333
      KAFKA_RSM_CONFIG_STORAGE_S3_PATH_STYLE_ACCESS_ENABLED: "true"
      KAFKA_RSM_CONFIG_STORAGE_S3_REGION: us-east-1
      KAFKA_RSM_CONFIG_STORAGE_AWS_ACCESS_KEY_ID: test
      KAFKA_RSM_CONFIG_STORAGE_AWS_SECRET_ACCESS_KEY: testtest
      # So that a trial shows results within seconds. The defaults are 30 seconds and 5 minutes.
      KAFKA_REMOTE_LOG_MANAGER_TASK_INTERVAL_MS: 1000
      KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS: 1000
    volumes:
      - broker:/var/lib/kafka/data
    depends_on:
      s3:
        condition: service_healthy

volumes:
  broker:
  s3:
