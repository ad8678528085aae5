//! Any t parties give the shares of the whole secret, on both backends.

use mpin::group::{Combine, GroupError, LagrangeWeight, PolynomialCommitment, check_group};
use mpin::{
    Blst, ClientShare, CombineError, Commitment, Curve, Day, Identity, IdentityPoint, MasterSecret,
    PermitPoint, ServerShare, Suite, TimePermit, Zkcrypto,
};

fn secret<C: Curve>(value: u8) -> MasterSecret<C> {
    let mut bytes = [0; 32];
    bytes[31] = value;
    MasterSecret::from_be_bytes(&bytes).unwrap()
}

/// Every choice of `size` numbers from 1 to `parties`.
fn choices(parties: u8, size: u8) -> impl Iterator<Item = Vec<u8>> {
    let masks = (0..1_u32 << parties).filter(move |mask| mask.count_ones() == u32::from(size));
    masks.map(move |mask| {
        (1..=parties)
            .filter(|number| mask >> (number - 1) & 1 == 1)
            .collect()
    })
}

fn from<C: Curve, T: Combine>(
    parts: &[MasterSecret<C>],
    numbers: &[u8],
    issue: impl Fn(&MasterSecret<C>) -> T,
) -> T {
    let value = |number: &u8| (*number, issue(&parts[usize::from(*number) - 1]));
    T::interpolate(&numbers.iter().map(value).collect::<Vec<_>>()).unwrap()
}

fn any_t_parties_give_the_whole_and_fewer_do_not<C: Curve>() {
    let whole = MasterSecret::<C>::random().unwrap();
    let identity = Identity::from_bytes([7; 32]);
    let point = IdentityPoint::hash(Suite::Ro, &identity);
    let dated = PermitPoint::hash(Suite::Ro, Day::new(20_000), &identity);
    for (threshold, parties) in [(2, 2), (2, 3), (3, 5), (7, 8)] {
        let dealt = whole
            .deal(&LagrangeWeight::one(), threshold, parties)
            .unwrap();
        let parts = &dealt.values;
        let polynomial = PolynomialCommitment::new(&dealt.commitments);
        let members: Vec<_> = (1..)
            .zip(parts.iter().map(MasterSecret::commitment))
            .collect();
        check_group(threshold, &whole.commitment(), &members).unwrap();
        assert!(
            members
                .iter()
                .all(|(number, own)| polynomial.at(*number) == Some(*own))
        );
        for numbers in choices(parties, threshold) {
            let share: ClientShare<C> = from(parts, &numbers, |part| part.client_share(&point));
            assert_eq!(
                share.to_compressed(),
                whole.client_share(&point).to_compressed()
            );
            let permit: TimePermit<C> = from(parts, &numbers, |part| part.time_permit(&dated));
            assert_eq!(
                permit.to_compressed(),
                whole.time_permit(&dated).to_compressed()
            );
            let server: ServerShare<C> = from(parts, &numbers, MasterSecret::server_share);
            server.verify(&whole.commitment()).unwrap();
            assert_ne!(
                from(parts, &numbers[1..], MasterSecret::commitment),
                whole.commitment()
            );
        }
    }
}

#[test]
fn any_t_parties_give_the_whole_and_fewer_do_not_on_both_backends() {
    any_t_parties_give_the_whole_and_fewer_do_not::<Blst>();
    any_t_parties_give_the_whole_and_fewer_do_not::<Zkcrypto>();
}

#[test]
fn t_parties_deal_the_same_whole_to_a_new_group_whose_threshold_shares_do_not_fit_the_old() {
    let whole: MasterSecret = MasterSecret::random().unwrap();
    let old = whole.deal(&LagrangeWeight::one(), 2, 3).unwrap().values;
    let deal =
        |number: u8| old[usize::from(number) - 1].deal(&LagrangeWeight::of(number, [1, 3]), 3, 4);
    let one = deal(1).unwrap();
    let three = deal(3).unwrap();
    let pairs = one.values.into_iter().zip(three.values);
    let new: Vec<_> = pairs
        .map(|(one, three)| MasterSecret::part_from([one, three]).unwrap())
        .collect();
    let members: Vec<_> = (1..)
        .zip(new.iter().map(MasterSecret::commitment))
        .collect();
    check_group(3, &whole.commitment(), &members).unwrap();
    let mixed = [members[0], members[1], (3, old[2].commitment())];
    assert_ne!(Commitment::interpolate(&mixed), Ok(whole.commitment()));
}

/// `f(x) = 5 + 2x`, so that the expected values can be worked out by hand.
#[test]
fn what_is_no_group_is_refused_with_the_reason() {
    let check = |threshold, members: &[(u8, u8)]| {
        let commit = |(number, value): &(u8, u8)| (*number, secret::<Blst>(*value).commitment());
        let members: Vec<_> = members.iter().map(commit).collect();
        check_group(threshold, &secret(5).commitment(), &members)
    };
    assert_eq!(check(2, &[(1, 7), (2, 9), (3, 11), (1, 7)]), Ok(()));
    let of = |threshold, parties| GroupError::Threshold { threshold, parties };
    for (threshold, members, error) in [
        (2, &[(1, 7); 9][..], GroupError::TooMany(9)),
        (2, &[(1, 7), (3, 11)], GroupError::Gap(2)),
        (2, &[(0, 5), (1, 7), (2, 9)], GroupError::Gap(3)),
        (1, &[(1, 7), (2, 9)], of(1, 2)),
        (3, &[(1, 7), (2, 9), (2, 9)], of(3, 2)),
        (2, &[], of(2, 0)),
        (2, &[(1, 7), (2, 9), (2, 8)], GroupError::PartyDiffers(2)),
        (2, &[(1, 7), (2, 7)], GroupError::NotItsOwn(2)),
        (2, &[(1, 5), (2, 9)], GroupError::NotItsOwn(1)),
        (2, &[(1, 7), (2, 9), (3, 12)], GroupError::DoesNotFit(3)),
        (3, &[(1, 7), (2, 9), (3, 11)], GroupError::Weaker),
    ] {
        assert_eq!(check(threshold, members), Err(error), "{members:?}");
    }
}

#[test]
fn a_repeated_number_and_infinity_are_refused() {
    let at = |number, value| (number, secret::<Blst>(value).commitment());
    let first = 1;
    let second = 2;
    assert_eq!(
        Commitment::<Blst>::interpolate(&[]),
        Err(CombineError::Empty)
    );
    assert_eq!(
        Commitment::interpolate(&[at(2, 7), at(2, 9)]),
        Err(CombineError::Equal { first, second })
    );
    assert_eq!(
        Commitment::interpolate(&[at(1, 3), at(2, 6)]),
        Err(CombineError::ZeroSum)
    );
}

#[test]
fn a_share_is_the_sum_of_its_two_points() {
    let point = IdentityPoint::hash(Suite::Nu, &Identity::from_bytes([7; 32]));
    let share = secret::<Blst>(9).client_share(&point);
    let two = share.as_two();
    assert_eq!(
        *two[0].to_compressed(),
        secret::<Blst>(1).commitment().to_compressed()
    );
    assert_eq!(
        ClientShare::combine(&two).unwrap().to_compressed(),
        share.to_compressed()
    );
}

#[test]
fn values_that_cancel_give_neither_a_threshold_share_nor_a_polynomial() {
    // Among the numbers 1 and 2, the weight of 2 is -1.
    let minus = |value| {
        secret::<Blst>(value)
            .deal(&LagrangeWeight::of(2, [1, 2]), 1, 1)
            .unwrap()
            .values
            .remove(0)
    };

    for (value, is_usable) in [(4, true), (5, false)] {
        let values = [secret(5), minus(value)];
        let points = values.each_ref().map(MasterSecret::commitment);
        let constants = points.map(|point| PolynomialCommitment::new(&[point]));

        assert_eq!(MasterSecret::part_from(values).is_some(), is_usable);
        assert_eq!(
            PolynomialCommitment::new(&points).at(1).is_some(),
            is_usable
        );
        assert_eq!(PolynomialCommitment::sum(constants).is_some(), is_usable);
    }
}
