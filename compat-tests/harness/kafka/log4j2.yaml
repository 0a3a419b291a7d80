Configuration:
  Appenders: { Console: { name: C, PatternLayout: { pattern: "[%d] %p %m (%c)%n" } } }
  Loggers: { Root: { level: INFO, AppenderRef: [ { ref: C } ] } }
