mail:
  password: CANARYyaml1
