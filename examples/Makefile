# Runs an example, and installs its client library first: `make python-producer`.

.PHONY: help java-producer java-consumer java-pipeline java-failover python-producer python-consumer go-producer go-consumer node-producer node-consumer

# The client's codecs are native libraries.
java = java --enable-native-access=ALL-UNNAMED -cp 'java/target/dependency/*'

help:
	@echo "make {java,python,go,node}-{producer,consumer}, or make java-{pipeline,failover}"

java-producer: java/target/installed
	$(java) java/Producer.java

java-consumer: java/target/installed
	$(java) java/Consumer.java

java-pipeline: java/target/installed
	$(java) java/Pipeline.java

java-failover: java/target/installed
	$(java) java/Failover.java

python-producer python-consumer: python-%: python/.venv/installed
	python/.venv/bin/python python/$*.py

go-producer go-consumer: go-%:
	go run -C go ./$*

# KafkaJS 2.2.4 sets a harmless negative timeout, of which Node warns.
node-producer node-consumer: node-%: node/node_modules/.package-lock.json
	node --disable-warning=TimeoutNegativeWarning node/$*.js

java/target/installed: java/pom.xml
	rm -rf java/target
	mvn --quiet --batch-mode --file $< dependency:copy-dependencies >&2
	touch $@

python/.venv/installed: python/requirements.txt
	python3 -m venv python/.venv
	python/.venv/bin/pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

node/node_modules/.package-lock.json: node/package-lock.json
	cd node && npm ci --no-audit --no-fund >&2
