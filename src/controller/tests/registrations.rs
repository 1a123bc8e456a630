//! Registrations and sessions of brokers and controllers.

use super::*;

#[test]
fn sessions_expire_without_records_of_an_idle_controller() {
    let options =
        ControllerOptions { max_idle_interval: Duration::ZERO, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    rig.start(1, 7);
    assert_eq!(rig.machine.deadline(), Some(rig.now + Duration::from_secs(9)));
}

#[test]
fn another_process_does_not_replace_the_broker_of_the_active_controller() {
    let local_broker = Some(Uuid::from_u128(7));
    let options = ControllerOptions { local_broker, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    rig.start(1, 7);
    let Answer::Refused(error) = rig.register(1, 8) else { panic!("{}", rig.written()) };
    assert_eq!(error.code, ErrorCode::DuplicateBrokerRegistration);
}
